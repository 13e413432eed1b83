//! OIDC claim validation and the mapping of claims to a user, configured in the format of kube-apiserver's
//! `--authentication-config`.

#![allow(
    missing_docs,
    reason = "the fields are those of Kubernetes' AuthenticationConfiguration"
)]

use std::sync::Arc;

use serde::Deserialize;

use super::{CREDENTIAL_ID_KEY, UserInfo};
use crate::cel::{Budget, CompileError, DeclType, Program, Variable};
use crate::json::{Value, json};

/// The contents of the configuration file.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct AuthenticationConfiguration {
    api_version: String,
    kind: String,
    pub jwt: Vec<JwtAuthenticatorConfig>,
    pub anonymous: Option<AnonymousAuthConfig>,
}

/// Whether anonymous requests are allowed, optionally restricted to certain paths.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AnonymousAuthConfig {
    pub enabled: bool,
    pub conditions: Vec<AnonymousAuthCondition>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AnonymousAuthCondition {
    pub path: String,
}

/// The configuration for one issuer.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct JwtAuthenticatorConfig {
    pub issuer: Issuer,
    claim_validation_rules: Vec<ValidationRule>,
    claim_mappings: ClaimMappings,
    user_validation_rules: Vec<ValidationRule>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Issuer {
    pub url: String,
    #[serde(rename = "discoveryURL")]
    pub discovery_url: String,
    pub certificate_authority: String,
    pub audiences: Vec<String>,
    audience_match_policy: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct ValidationRule {
    claim: String,
    required_value: String,
    expression: String,
    message: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ClaimMappings {
    username: ClaimOrExpression,
    groups: ClaimOrExpression,
    uid: ClaimOrExpression,
    extra: Vec<ExtraMapping>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ClaimOrExpression {
    claim: String,
    prefix: Option<String>,
    expression: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ExtraMapping {
    key: String,
    value_expression: String,
}

impl AuthenticationConfiguration {
    /// Parses the configuration from YAML or JSON.
    ///
    /// # Errors
    ///
    /// Returns a message if it is malformed or has the wrong `apiVersion` or `kind`.
    pub fn parse(source: &str) -> Result<Self, String> {
        let config: Self = serde_saphyr::from_str(source).map_err(|error| error.to_string())?;
        if !config.api_version.starts_with("apiserver.config.k8s.io/v1")
            || config.kind != "AuthenticationConfiguration"
        {
            return Err("expected `apiVersion: apiserver.config.k8s.io/v1` and `kind: AuthenticationConfiguration`".to_owned());
        }
        Ok(config)
    }
}

/// The source of a user attribute or of a validated value.
enum Source {
    Unset,
    Claim { name: String, prefix: String },
    Expression(Program),
}

/// Maps the claims of one issuer's tokens to users.
pub struct ClaimMapper {
    pub issuer: Issuer,
    /// Each check is a source, its required value, and the error message for a mismatch.
    claim_checks: Vec<(Source, Value, String)>,
    user_checks: Vec<(Source, Value, String)>,
    name: Source,
    groups: Source,
    uid: Source,
    extra: Vec<(String, Source)>,
}

fn compile(expression: &str, name: &str, declared: &Arc<DeclType>) -> Result<Source, String> {
    let variables = [Variable {
        name,
        decl_type: declared,
        is_optional: false,
    }];
    let compiled = Program::compile(expression, &variables, true);
    compiled
        .map(Source::Expression)
        .map_err(|(CompileError::Compilation(error) | CompileError::Instantiation(error))| error)
}

impl Source {
    fn value(&self, input: &Value) -> Result<Value, String> {
        match self {
            Self::Unset => Ok(Value::Null),
            Self::Claim { name, .. } => Ok(input[name].clone()),
            Self::Expression(program) => program
                .eval(&[Some(input)], &mut Budget::default())
                .map_err(|error| error.to_string()),
        }
    }

    /// Evaluates to a string or a list of strings, and drops the empty ones.
    fn strings(&self, claims: &Value, what: &str) -> Result<Vec<String>, String> {
        let prefix = if let Self::Claim { prefix, .. } = self {
            prefix
        } else {
            ""
        };
        let items = match self
            .value(claims)
            .map_err(|error| format!("oidc: error evaluating {what}: {error}"))?
        {
            Value::Array(items) => items,
            Value::Null => Vec::new(),
            single => vec![single],
        };
        let items = items.iter().filter(|item| *item != "");
        let strings: Option<_> = items
            .map(|item| Some(format!("{prefix}{}", item.as_str()?)))
            .collect();
        strings.ok_or_else(|| format!("oidc: {what} must be a string"))
    }
}

impl ClaimMapper {
    /// Validates the configuration and compiles its CEL expressions.
    ///
    /// # Errors
    ///
    /// Returns a message if the configuration is invalid.
    pub fn new(config: &JwtAuthenticatorConfig) -> Result<Self, String> {
        let JwtAuthenticatorConfig {
            issuer,
            claim_mappings: mappings,
            ..
        } = config;
        if !issuer.url.starts_with("https://") || issuer.url.contains(['?', '#']) {
            return Err("issuer.url must begin with https://, and have no query".to_owned());
        }
        if issuer.audiences.is_empty() || issuer.audiences.iter().any(String::is_empty) {
            return Err("issuer.audiences must name an audience".to_owned());
        }
        if issuer.audience_match_policy != "MatchAny"
            && (issuer.audiences.len() > 1 || !issuer.audience_match_policy.is_empty())
        {
            return Err("issuer.audienceMatchPolicy must be MatchAny".to_owned());
        }
        let declare =
            |schema: Value| DeclType::from_schema(&schema, false).ok_or("the schema has no type");
        // This is the only schema whose values are dynamically typed.
        let claims = declare(
            json!({ "type": "object", "additionalProperties": { "x-kubernetes-int-or-string": true } }),
        )?;
        let (string, strings) = (
            json!({ "type": "string" }),
            json!({ "type": "array", "items": { "type": "string" } }),
        );
        let extra = json!({ "type": "object", "additionalProperties": strings });
        let user = declare(
            json!({ "type": "object", "properties": { "username": string, "uid": string, "groups": strings, "extra": extra } }),
        )?;
        let source = |field: &str, mapping: &ClaimOrExpression| match (
            &*mapping.claim,
            &*mapping.expression,
        ) {
            ("", "") if field != "username" => Ok(Source::Unset),
            (_, "") if field != "uid" && mapping.prefix.is_none() => Err(format!(
                "claimMappings.{field} needs an expression, or a claim and a prefix, which may be empty"
            )),
            (name, "") if !name.is_empty() => Ok(Source::Claim {
                name: name.to_owned(),
                prefix: mapping.prefix.clone().unwrap_or_default(),
            }),
            ("", expression) if mapping.prefix.is_none() => compile(expression, "claims", &claims)
                .map_err(|error| format!("claimMappings.{field}: {error}")),
            _ => Err(format!(
                "claimMappings.{field} needs either a claim or an expression"
            )),
        };
        let checks = |all: &[ValidationRule], name: &str, declared: &Arc<DeclType>| {
            let check = |check: &ValidationRule| match (&*check.claim, &*check.expression) {
                ("", expression) => {
                    let error = format!(
                        "oidc: validation expression '{expression}' failed: {}",
                        check.message
                    );
                    Ok((compile(expression, name, declared)?, json!(true), error))
                }
                (claim, "") if name == "claims" => {
                    let source = Source::Claim {
                        name: claim.to_owned(),
                        prefix: String::new(),
                    };
                    Ok((
                        source,
                        json!(check.required_value),
                        format!("oidc: required claim {claim} value does not match"),
                    ))
                }
                _ => Err("a rule needs either a claim or an expression".to_owned()),
            };
            all.iter().map(check).collect::<Result<Vec<_>, String>>()
        };
        let expressions = config
            .claim_validation_rules
            .iter()
            .map(|check| &check.expression);
        let mut expressions = expressions
            .chain(mappings.extra.iter().map(|extra| &extra.value_expression))
            .chain([&mappings.username.expression]);
        if mappings.username.expression.contains("claims.email")
            && !expressions.any(|source| source.contains("email_verified"))
        {
            return Err("claimMappings.username uses claims.email, so a rule must check claims.email_verified".to_owned());
        }
        let mut extra = Vec::new();
        for ExtraMapping {
            key,
            value_expression,
        } in &mappings.extra
        {
            let domain = key.split_once('/').map_or("", |(domain, _)| domain);
            if domain.is_empty()
                || ["kubernetes.io", "k8s.io"].iter().any(|reserved| {
                    domain == *reserved || domain.ends_with(&format!(".{reserved}"))
                })
            {
                return Err(format!(
                    "claimMappings.extra: {key:?} must begin with a domain that you own, such as example.com/"
                ));
            }
            extra.push((key.clone(), compile(value_expression, "claims", &claims)?));
        }
        Ok(Self {
            claim_checks: checks(&config.claim_validation_rules, "claims", &claims)?,
            user_checks: checks(&config.user_validation_rules, "user", &user)?,
            name: source("username", &mappings.username)?,
            groups: source("groups", &mappings.groups)?,
            uid: source("uid", &mappings.uid)?,
            extra,
            issuer: issuer.clone(),
        })
    }

    /// Returns the user for a token. The caller must have verified its signature, validity period and audience.
    ///
    /// # Errors
    ///
    /// Fails if a validation rule is violated or the claims contain no username.
    pub fn user(&self, claims: &Value) -> Result<UserInfo, String> {
        let check = |checks: &[(Source, Value, String)], input: &Value| {
            let failed = checks
                .iter()
                .find(|(source, expected, _)| source.value(input).as_ref() != Ok(expected));
            failed.map_or(Ok(()), |(.., error)| Err(error.clone()))
        };
        check(&self.claim_checks, claims)?;
        let is_email = matches!(&self.name, Source::Claim { name, .. } if name == "email");
        if is_email
            && claims
                .get("email_verified")
                .is_some_and(|is_verified| *is_verified != true)
        {
            return Err("oidc: email not verified".to_owned());
        }
        if self.name.value(claims).is_ok_and(|name| name.is_array()) {
            return Err("oidc: the username must be a string".to_owned());
        }
        let Ok([name]) = <[String; 1]>::try_from(self.name.strings(claims, "the username")?) else {
            return Err("oidc: the token has no username".to_owned());
        };
        let mut user = UserInfo {
            name,
            uid: self.uid.strings(claims, "the uid")?.concat(),
            groups: self.groups.strings(claims, "the groups")?,
            ..UserInfo::default()
        };
        for (key, source) in &self.extra {
            let values = source.strings(claims, key)?;
            if !values.is_empty() {
                user.extra.insert(key.clone(), values);
            }
        }
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            user.extra
                .insert(CREDENTIAL_ID_KEY.to_owned(), vec![format!("JTI={id}")]);
        }
        check(
            &self.user_checks,
            &json!({ "username": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra }),
        )?;
        Ok(user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapper(rest: &str) -> Result<ClaimMapper, String> {
        let source = format!("issuer: {{url: 'https://a', audiences: [b]}}\n{rest}");
        ClaimMapper::new(&serde_saphyr::from_str(&source).unwrap())
    }

    #[test]
    fn expressions_map_claims_and_validate_the_user() {
        let mapper = mapper(
            r#"
claimValidationRules: [{claim: hd, requiredValue: x}, {expression: "claims.exp - claims.nbf <= 60", message: too long}]
claimMappings:
  username: {expression: "claims.sub + ':outside'"}
  groups: {expression: "claims.roles.split(',') + claims.?more.teams.orValue([])"}
  uid: {claim: sub}
  extra: [{key: example.com/tenant, valueExpression: claims.hd}]
userValidationRules: [{expression: "user.groups.all(group, !group.startsWith('system:'))", message: reserved}]"#,
        )
        .unwrap();
        let claims = json!({ "sub": "s", "hd": "x", "exp": 70, "nbf": 10, "roles": "a,b", "more": { "teams": ["c"] } });
        let user = json!({ "username": "s:outside", "uid": "s", "groups": ["a", "b", "c"], "extra": { "example.com/tenant": ["x"] } });
        assert_eq!(Value::from_serialize(&mapper.user(&claims).unwrap()), user);
        for (claim, value, error) in [
            ("hd", json!("y"), "required claim"),
            ("exp", json!(71), "too long"),
            ("roles", json!("system:masters"), "reserved"),
            ("sub", json!(1), "username"),
        ] {
            let mut claims = claims.clone();
            claims[claim] = value;
            assert!(mapper.user(&claims).unwrap_err().contains(error), "{claim}");
        }
    }

    #[test]
    fn unverified_email_is_rejected_as_username() {
        let by_claim = mapper("claimMappings: {username: {claim: email, prefix: ''}}").unwrap();
        assert!(by_claim.user(&json!({ "email": ["a"] })).is_err());
        assert!(
            by_claim
                .user(&json!({ "email": "a@b", "email_verified": true }))
                .is_ok()
        );
        assert!(
            by_claim
                .user(&json!({ "email": "a@b", "email_verified": false }))
                .is_err()
        );
        assert!(mapper("claimMappings: {username: {expression: claims.email}}").is_err());
    }
}
