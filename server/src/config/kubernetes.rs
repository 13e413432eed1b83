//! The flags shared with kube-apiserver: authentication, authorization, admission and audit.

use holdfast_apiserver::options::{
    AdmissionPlugin, AuditOptions, AuthOptions, AuthorizationMode, ProxyOptions,
    RequestHeaderOptions, ServiceCidr,
};
use serde_json::json;

use super::api::{identity, invalid_value, require};
use super::values::Values;
use super::{ConfigError, optional_path};

/// kube-apiserver's optional admission plugins, which Holdfast does not implement. Disabling them is accepted.
const UNIMPLEMENTED_PLUGINS: &str = "AlwaysAdmit NamespaceAutoProvision NamespaceExists LimitPodHardAntiAffinityTopology \
    AlwaysPullImages ImagePolicyWebhook PodNodeSelector PodTolerationRestriction EventRateLimit \
    ExtendedResourceToleration OwnerReferencesPermissionEnforcement DenyServiceExternalIPs AlwaysDeny";

pub(super) fn api_auth(values: &Values) -> Result<AuthOptions, ConfigError> {
    let path = |flag| optional_path(values.string(flag));
    let issuers = values.list("service-account-issuer");
    require(
        !issuers.is_empty(),
        "--service-account-issuer must name an issuer",
    )?;
    let max_expiration = values
        .duration("service-account-max-token-expiration")
        .as_secs();
    require(
        max_expiration == 0 || max_expiration >= 3600,
        "--service-account-max-token-expiration must be at least 1h",
    )?;
    let modes = modes(values)?;
    let authorization_webhook = path("authorization-webhook-config-file");
    require(
        modes.contains(&AuthorizationMode::Webhook) == authorization_webhook.is_some(),
        "--authorization-mode=Webhook and --authorization-webhook-config-file must be set together",
    )?;
    require(
        path("audit-policy-file").is_none() || path("audit-log-path").is_some(),
        "--audit-policy-file requires --audit-log-path: a file, or - for standard output",
    )?;
    Ok(AuthOptions {
        anonymous_auth: values.boolean("anonymous-auth"),
        client_ca_file: path("client-ca-file"),
        request_header: path("requestheader-client-ca-file").map(|client_ca_file| {
            RequestHeaderOptions {
                client_ca_file,
                allowed_names: values.list("requestheader-allowed-names"),
                username_headers: values.list("requestheader-username-headers"),
                uid_headers: values.list("requestheader-uid-headers"),
                group_headers: values.list("requestheader-group-headers"),
                extra_prefixes: values.list("requestheader-extra-headers-prefix"),
            }
        }),
        token_auth_file: path("token-auth-file"),
        bootstrap_token_auth: values.boolean("enable-bootstrap-token-auth"),
        audiences: Some(values.list("api-audiences"))
            .filter(|given| !given.is_empty())
            .unwrap_or_else(|| issuers.clone()),
        issuers,
        signing_key_file: path("service-account-signing-key-file"),
        key_files: values
            .list("service-account-key-file")
            .into_iter()
            .map(Into::into)
            .collect(),
        jwks_uri: values.string("service-account-jwks-uri").to_owned(),
        max_token_expiration: i64::try_from(max_expiration)
            .ok()
            .filter(|seconds| *seconds > 0),
        extend_token_expiration: values.boolean("service-account-extend-token-expiration"),
        authentication_config: path("authentication-config"),
        oidc: oidc(values)?.map(|settings| (settings, path("oidc-ca-file"))),
        token_webhook: path("authentication-token-webhook-config-file"),
        modes,
        authorization_webhook,
        disabled_plugins: disabled(values)?,
        admission_config: path("admission-control-config-file"),
        allow_privileged: values.boolean("allow-privileged"),
        proxy: proxy(values)?,
        audit: path("audit-log-path").map(|file| AuditOptions {
            path: file,
            policy: path("audit-policy-file"),
            max_bytes: match values.number::<u64>("audit-log-maxsize") {
                0 => u64::MAX,
                megabytes => megabytes << 20,
            },
            max_backups: values.number("audit-log-maxbackup"),
            max_age_days: values.number("audit-log-maxage"),
        }),
    })
}

fn proxy(values: &Values) -> Result<ProxyOptions, ConfigError> {
    const FLAG: &str = "kubelet-preferred-address-types";
    const TYPES: [&str; 5] = [
        "Hostname",
        "InternalDNS",
        "InternalIP",
        "ExternalDNS",
        "ExternalIP",
    ];
    let kubelet_address_types = values.list(FLAG);
    if let Some(name) = kubelet_address_types
        .iter()
        .find(|name| !TYPES.contains(&name.as_str()))
    {
        return Err(invalid_value(values, FLAG, name, &TYPES.join(", ")));
    }
    Ok(ProxyOptions {
        kubelet_ca_file: optional_path(values.string("kubelet-certificate-authority")),
        kubelet_identity: identity(values, "kubelet-client-certificate", "kubelet-client-key")?,
        kubelet_address_types,
        aggregator_identity: identity(values, "proxy-client-cert-file", "proxy-client-key-file")?,
        allows_loopback: values.boolean("allow-loopback-backends"),
    })
}

fn modes(values: &Values) -> Result<Vec<AuthorizationMode>, ConfigError> {
    let mode = |name: &String| match name.as_str() {
        "AlwaysAllow" => Ok(AuthorizationMode::AlwaysAllow),
        "AlwaysDeny" => Ok(AuthorizationMode::AlwaysDeny),
        "Node" => Ok(AuthorizationMode::Node),
        "RBAC" => Ok(AuthorizationMode::Rbac),
        "Webhook" => Ok(AuthorizationMode::Webhook),
        _ => Err(invalid_value(
            values,
            "authorization-mode",
            name,
            "Node, RBAC, Webhook, AlwaysAllow or AlwaysDeny",
        )),
    };
    let names = values.list("authorization-mode");
    require(
        !names.is_empty(),
        "--authorization-mode must name a mode, such as Node,RBAC",
    )?;
    names.iter().map(mode).collect()
}

/// Returns the disabled admission plugins. Enabling an unimplemented one is an error, because the user relies on it.
fn disabled(values: &Values) -> Result<Vec<AdmissionPlugin>, ConfigError> {
    let names = AdmissionPlugin::ALL.map(|plugin| format!("{plugin:?}"));
    let expected = format!("a supported plugin: {}", names.join(", "));
    let enabled = values.list("enable-admission-plugins");
    if let Some(name) = enabled.iter().find(|name| !names.contains(name)) {
        return Err(invalid_value(
            values,
            "enable-admission-plugins",
            name,
            &expected,
        ));
    }
    let mut disabled = Vec::new();
    for name in values.list("disable-admission-plugins") {
        require(
            !enabled.contains(&name),
            &format!("the admission plugin {name} is both enabled and disabled"),
        )?;
        require(
            name != "NamespaceLifecycle",
            "the admission plugin NamespaceLifecycle cannot be disabled",
        )?;
        match names.iter().position(|plugin| *plugin == name) {
            Some(index) => disabled.push(AdmissionPlugin::ALL[index]),
            None if UNIMPLEMENTED_PLUGINS
                .split_whitespace()
                .any(|plugin| plugin == name) => {}
            None => {
                return Err(invalid_value(
                    values,
                    "disable-admission-plugins",
                    &name,
                    &expected,
                ));
            }
        }
    }
    Ok(disabled)
}

/// Converts the `--oidc-*` flags to one entry of `--authentication-config`.
fn oidc(
    values: &Values,
) -> Result<Option<holdfast_machinery::auth::oidc::JwtAuthenticatorConfig>, ConfigError> {
    let (url, client) = (
        values.string("oidc-issuer-url"),
        values.string("oidc-client-id"),
    );
    require(
        url.is_empty() == client.is_empty(),
        "--oidc-issuer-url and --oidc-client-id must be set together",
    )?;
    if url.is_empty() {
        return Ok(None);
    }
    let claim = values.string("oidc-username-claim");
    let prefix = match values.string("oidc-username-prefix") {
        "" if claim != "email" => format!("{url}#"),
        "-" => String::new(),
        prefix => prefix.to_owned(),
    };
    let mut rules = Vec::new();
    for pair in values.list("oidc-required-claim") {
        let (claim, value) = pair
            .split_once('=')
            .ok_or_else(|| invalid_value(values, "oidc-required-claim", &pair, "claim=value"))?;
        rules.push(json!({ "claim": claim, "requiredValue": value }));
    }
    let settings = json!({
        "issuer": { "url": url, "audiences": [client] },
        "claimValidationRules": rules,
        "claimMappings": {
            "username": { "claim": claim, "prefix": prefix },
            "groups": { "claim": values.string("oidc-groups-claim"), "prefix": values.string("oidc-groups-prefix") },
        },
    });
    serde_json::from_value(settings).map_err(|error| ConfigError::Invalid(error.to_string()))
}

pub(super) fn service_cidr(values: &Values) -> Result<ServiceCidr, ConfigError> {
    let text = values.string("service-cluster-ip-range");
    ServiceCidr::parse(text).ok_or_else(|| {
        invalid_value(
            values,
            "service-cluster-ip-range",
            text,
            "one IPv4 network from /8 to /30, such as 10.96.0.0/12",
        )
    })
}
