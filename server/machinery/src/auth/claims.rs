//! Tokens of other issuers (OIDC): which claims they must have, and which user they stand for. The settings have the form of
//! kube-apiserver's `--authentication-config`.

#![allow(
    missing_docs,
    reason = "the fields are those of Kubernetes' AuthenticationConfiguration"
)]

use std::sync::Arc;

use serde::Deserialize;

use super::{CREDENTIAL, User};
use crate::cel::{Budget, Declared, Program, Refusal, Variable};
use crate::json::{Value, json};

/// The whole file.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Configuration {
    api_version: String,
    kind: String,
    pub jwt: Vec<Settings>,
    pub anonymous: Option<Anonymous>,
}

/// Whether requests without a user are let in, and if only to some paths, to which.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Anonymous {
    pub enabled: bool,
    pub conditions: Vec<OpenPath>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenPath {
    pub path: String,
}

/// The settings for one issuer.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Settings {
    pub issuer: Issuer,
    claim_validation_rules: Vec<Check>,
    claim_mappings: Mappings,
    user_validation_rules: Vec<Check>,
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
struct Check {
    claim: String,
    required_value: String,
    expression: String,
    message: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mappings {
    username: Mapping,
    groups: Mapping,
    uid: Mapping,
    extra: Vec<Extra>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mapping {
    claim: String,
    prefix: Option<String>,
    expression: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Extra {
    key: String,
    value_expression: String,
}

impl Configuration {
    /// Reads YAML or JSON.
    ///
    /// # Errors
    ///
    /// What is wrong with it.
    pub fn read(text: &str) -> Result<Self, String> {
        let read: Self = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        if !read.api_version.starts_with("apiserver.config.k8s.io/v1")
            || read.kind != "AuthenticationConfiguration"
        {
            return Err("it needs `apiVersion: apiserver.config.k8s.io/v1` and `kind: AuthenticationConfiguration`".to_owned());
        }
        Ok(read)
    }
}

/// Where a value comes from.
enum Source {
    Nothing,
    Claim { name: String, prefix: String },
    Expression(Program),
}

/// Makes users of the claims of one issuer.
pub struct Mapper {
    pub issuer: Issuer,
    /// Each with the value that it must have, and the error if it has another.
    claim_checks: Vec<(Source, Value, String)>,
    user_checks: Vec<(Source, Value, String)>,
    name: Source,
    groups: Source,
    uid: Source,
    extra: Vec<(String, Source)>,
}

fn compile(expression: &str, name: &str, declared: &Arc<Declared>) -> Result<Source, String> {
    let variables = [Variable {
        name,
        declared,
        is_optional: false,
    }];
    let compiled = Program::compile(expression, &variables, true);
    compiled
        .map(Source::Expression)
        .map_err(|(Refusal::Compilation(why) | Refusal::Instantiation(why))| why)
}

impl Source {
    fn value(&self, of: &Value) -> Result<Value, String> {
        match self {
            Self::Nothing => Ok(Value::Null),
            Self::Claim { name, .. } => Ok(of[name].clone()),
            Self::Expression(program) => program
                .run(&[Some(of)], &mut Budget::default())
                .map_err(|fault| fault.to_string()),
        }
    }

    /// The text or texts that it gives, without empty ones.
    fn texts(&self, claims: &Value, what: &str) -> Result<Vec<String>, String> {
        let prefix = if let Self::Claim { prefix, .. } = self {
            prefix
        } else {
            ""
        };
        let items = match self
            .value(claims)
            .map_err(|why| format!("oidc: error evaluating {what}: {why}"))?
        {
            Value::Array(items) => items,
            Value::Null => Vec::new(),
            one => vec![one],
        };
        let items = items.iter().filter(|item| *item != "");
        let texts: Option<_> = items
            .map(|item| Some(format!("{prefix}{}", item.as_str()?)))
            .collect();
        texts.ok_or_else(|| format!("oidc: {what} must be text"))
    }
}

impl Mapper {
    /// Checks the settings, and compiles their expressions.
    ///
    /// # Errors
    ///
    /// What is wrong with them.
    pub fn new(settings: &Settings) -> Result<Self, String> {
        let Settings {
            issuer,
            claim_mappings: mappings,
            ..
        } = settings;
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
        let declare = |schema: Value| Declared::of(&schema, false).ok_or("the schema has no type");
        // Only this schema has values of any type.
        let claims = declare(
            json!({ "type": "object", "additionalProperties": { "x-kubernetes-int-or-string": true } }),
        )?;
        let (text, texts) = (
            json!({ "type": "string" }),
            json!({ "type": "array", "items": { "type": "string" } }),
        );
        let extra = json!({ "type": "object", "additionalProperties": texts });
        let user = declare(
            json!({ "type": "object", "properties": { "username": text, "uid": text, "groups": texts, "extra": extra } }),
        )?;
        let source = |field: &str, mapping: &Mapping| match (&*mapping.claim, &*mapping.expression)
        {
            ("", "") if field != "username" => Ok(Source::Nothing),
            (_, "") if field != "uid" && mapping.prefix.is_none() => Err(format!(
                "claimMappings.{field} needs an expression, or a claim and a prefix, which may be empty"
            )),
            (name, "") if !name.is_empty() => Ok(Source::Claim {
                name: name.to_owned(),
                prefix: mapping.prefix.clone().unwrap_or_default(),
            }),
            ("", expression) if mapping.prefix.is_none() => compile(expression, "claims", &claims)
                .map_err(|why| format!("claimMappings.{field}: {why}")),
            _ => Err(format!(
                "claimMappings.{field} needs either a claim or an expression"
            )),
        };
        let checks = |all: &[Check], name: &str, declared: &Arc<Declared>| {
            let check = |check: &Check| match (&*check.claim, &*check.expression) {
                ("", expression) => {
                    let why = format!(
                        "oidc: validation expression '{expression}' failed: {}",
                        check.message
                    );
                    Ok((compile(expression, name, declared)?, json!(true), why))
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
        let expressions = settings
            .claim_validation_rules
            .iter()
            .map(|check| &check.expression);
        let mut expressions = expressions
            .chain(mappings.extra.iter().map(|extra| &extra.value_expression))
            .chain([&mappings.username.expression]);
        if mappings.username.expression.contains("claims.email")
            && !expressions.any(|text| text.contains("email_verified"))
        {
            return Err("claimMappings.username uses claims.email, so a rule must check claims.email_verified".to_owned());
        }
        let mut extra = Vec::new();
        for Extra {
            key,
            value_expression,
        } in &mappings.extra
        {
            let domain = key.split_once('/').map_or("", |(domain, _)| domain);
            if domain.is_empty()
                || ["kubernetes.io", "k8s.io"]
                    .iter()
                    .any(|own| domain == *own || domain.ends_with(&format!(".{own}")))
            {
                return Err(format!(
                    "claimMappings.extra: {key:?} must begin with a domain of yours, such as example.com/"
                ));
            }
            extra.push((key.clone(), compile(value_expression, "claims", &claims)?));
        }
        Ok(Self {
            claim_checks: checks(&settings.claim_validation_rules, "claims", &claims)?,
            user_checks: checks(&settings.user_validation_rules, "user", &user)?,
            name: source("username", &mappings.username)?,
            groups: source("groups", &mappings.groups)?,
            uid: source("uid", &mappings.uid)?,
            extra,
            issuer: issuer.clone(),
        })
    }

    /// The user of a token whose signature, times and audience are checked.
    ///
    /// # Errors
    ///
    /// If the claims break a rule, or name no user.
    pub fn user(&self, claims: &Value) -> Result<User, String> {
        let check = |checks: &[(Source, Value, String)], of: &Value| {
            let broken = checks
                .iter()
                .find(|(source, wanted, _)| source.value(of).as_ref() != Ok(wanted));
            broken.map_or(Ok(()), |(.., why)| Err(why.clone()))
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
            return Err("oidc: the username must be text".to_owned());
        }
        let Ok([name]) = <[String; 1]>::try_from(self.name.texts(claims, "the username")?) else {
            return Err("oidc: the token has no username".to_owned());
        };
        let mut user = User {
            name,
            uid: self.uid.texts(claims, "the uid")?.concat(),
            groups: self.groups.texts(claims, "the groups")?,
            ..User::default()
        };
        for (key, source) in &self.extra {
            let values = source.texts(claims, key)?;
            if !values.is_empty() {
                user.extra.insert(key.clone(), values);
            }
        }
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            user.extra
                .insert(CREDENTIAL.to_owned(), vec![format!("JTI={id}")]);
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

    fn mapper(rest: &str) -> Result<Mapper, String> {
        let text = format!("issuer: {{url: 'https://a', audiences: [b]}}\n{rest}");
        Mapper::new(&serde_saphyr::from_str(&text).unwrap())
    }

    #[test]
    fn expressions_make_the_user_and_may_refuse_it() {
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
        assert_eq!(Value::of(&mapper.user(&claims).unwrap()), user);
        for (claim, value, why) in [
            ("hd", json!("y"), "required claim"),
            ("exp", json!(71), "too long"),
            ("roles", json!("system:masters"), "reserved"),
            ("sub", json!(1), "username"),
        ] {
            let mut claims = claims.clone();
            claims[claim] = value;
            assert!(mapper.user(&claims).unwrap_err().contains(why), "{claim}");
        }
    }

    #[test]
    fn an_address_that_nobody_has_verified_is_no_name() {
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
