//! The flags shared with kube-apiserver: authentication, authorization, admission and audit.

use std::net::Ipv4Addr;

use serde_json::json;

use super::values::Values;
use super::{ConfigError, optional_path};
use crate::resource::Network;
use crate::resource::access::{AuditSettings, Mode, Plugin, Proxy, Settings};

/// kube-apiserver's admission plugins that Holdfast does not implement. Disabling them is accepted.
const UNIMPLEMENTED_PLUGINS: &str = "AlwaysAdmit NamespaceAutoProvision NamespaceExists LimitPodHardAntiAffinityTopology TaintNodesByCondition \
    AlwaysPullImages ImagePolicyWebhook PodSecurity PodNodeSelector PodTolerationRestriction EventRateLimit \
    ExtendedResourceToleration DefaultStorageClass PodGroupProtection OwnerReferencesPermissionEnforcement \
    PersistentVolumeClaimResize RuntimeClass DefaultIngressClass DenyServiceExternalIPs PodTopologyLabels \
    NodeDeclaredFeatureValidator PodResizeValidator MutatingAdmissionPolicy MutatingAdmissionWebhook ValidatingAdmissionPolicy \
    ValidatingAdmissionWebhook AlwaysDeny";

/// The admission plugin that cannot be disabled.
const ALWAYS_ON_PLUGIN: &str = "NamespaceLifecycle";

fn invalid_value(values: &Values, flag: &str, value: &str, expected: &str) -> ConfigError {
    ConfigError::InvalidValue {
        origin: values.origin(flag),
        value: value.to_owned(),
        expected: expected.to_owned(),
    }
}

fn require(condition: bool, message: &str) -> Result<(), ConfigError> {
    condition
        .then_some(())
        .ok_or_else(|| ConfigError::Invalid(message.to_owned()))
}

pub(super) fn access(values: &Values) -> Result<Settings, ConfigError> {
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
        modes.contains(&Mode::Webhook) == authorization_webhook.is_some(),
        "--authorization-mode=Webhook and --authorization-webhook-config-file must be set together",
    )?;
    require(
        path("audit-policy-file").is_none() || path("audit-log-path").is_some(),
        "--audit-policy-file requires --audit-log-path: a file, or - for standard output",
    )?;
    Ok(Settings {
        has_anonymous: values.boolean("anonymous-auth"),
        client_authorities: path("client-ca-file"),
        proxy: path("requestheader-client-ca-file").map(|authorities| Proxy {
            authorities,
            names: values.list("requestheader-allowed-names"),
            user_headers: values.list("requestheader-username-headers"),
            uid_headers: values.list("requestheader-uid-headers"),
            group_headers: values.list("requestheader-group-headers"),
            extra_prefixes: values.list("requestheader-extra-headers-prefix"),
        }),
        token_file: path("token-auth-file"),
        has_bootstrap_tokens: values.boolean("enable-bootstrap-token-auth"),
        audiences: Some(values.list("api-audiences"))
            .filter(|given| !given.is_empty())
            .unwrap_or_else(|| issuers.clone()),
        issuers,
        signing_key: path("service-account-signing-key-file"),
        keys: values
            .list("service-account-key-file")
            .into_iter()
            .map(Into::into)
            .collect(),
        keys_url: values.string("service-account-jwks-uri").to_owned(),
        longest_token: i64::try_from(max_expiration)
            .ok()
            .filter(|seconds| *seconds > 0),
        extends_tokens: values.boolean("service-account-extend-token-expiration"),
        authentication: path("authentication-config"),
        oidc: oidc(values)?.map(|settings| (settings, path("oidc-ca-file"))),
        token_webhook: path("authentication-token-webhook-config-file"),
        modes,
        authorization_webhook,
        disabled: disabled(values)?,
        audit: path("audit-log-path").map(|file| AuditSettings {
            path: file,
            policy: path("audit-policy-file"),
            most_bytes: match values.number::<u64>("audit-log-maxsize") {
                0 => u64::MAX,
                megabytes => megabytes << 20,
            },
            backups: values.number("audit-log-maxbackup"),
            days: values.number("audit-log-maxage"),
        }),
    })
}

fn modes(values: &Values) -> Result<Vec<Mode>, ConfigError> {
    let mode = |name: &String| match name.as_str() {
        "AlwaysAllow" => Ok(Mode::AlwaysAllow),
        "AlwaysDeny" => Ok(Mode::AlwaysDeny),
        "Node" => Ok(Mode::Node),
        "RBAC" => Ok(Mode::Rbac),
        "Webhook" => Ok(Mode::Webhook),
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
fn disabled(values: &Values) -> Result<Vec<Plugin>, ConfigError> {
    let names = Plugin::ALL.map(|plugin| format!("{plugin:?}"));
    let expected = format!("a supported plugin: {}", names.join(", "));
    let enabled = values.list("enable-admission-plugins");
    if let Some(name) = enabled
        .iter()
        .find(|name| *name != ALWAYS_ON_PLUGIN && !names.contains(name))
    {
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
        match names.iter().position(|plugin| *plugin == name) {
            Some(index) => disabled.push(Plugin::ALL[index]),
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
) -> Result<Option<holdfast_machinery::auth::claims::Settings>, ConfigError> {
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

pub(super) fn services(values: &Values) -> Result<Network, ConfigError> {
    let text = values.string("service-cluster-ip-range");
    let network = text.split_once('/').and_then(|(address, bits)| {
        Network::new(address.parse::<Ipv4Addr>().ok()?, bits.parse().ok()?)
    });
    network.ok_or_else(|| {
        invalid_value(
            values,
            "service-cluster-ip-range",
            text,
            "one IPv4 network from /8 to /30, such as 10.96.0.0/12",
        )
    })
}
