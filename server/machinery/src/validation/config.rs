//! Rules for ConfigMaps and Secrets.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::names;
use super::place::Place;
use super::report::Report;
use crate::json::{Value, json};

/// The most bytes that one object may hold.
const MOST: usize = 1024 * 1024;

/// Upstream's error for a change of something that is marked as immutable.
const SEALED: &str = "field is immutable when `immutable` is set";

/// What errors show instead of a secret.
const HIDDEN: &str = "<secret contents redacted>";

/// Rules for ConfigMaps.
pub(super) fn check_config_map(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    check_sealed(new, old, &["data", "binaryData"], report);
    let (texts, bytes) = (new.at("data"), new.at("binaryData"));
    let mut size = 0;
    for (key, value) in texts.entries() {
        check_key(&value, key, report);
        if bytes.key(key).is_there() {
            report.invalid_value(&value, json!(key), "duplicate of key present in binaryData");
        }
        size += value.len();
    }
    for (key, value) in bytes.entries() {
        check_key(&value, key, report);
        size += decoded(&value).map_or(0, |bytes| bytes.len());
    }
    if size > MOST {
        // Upstream's errors about the whole object have this name.
        report.too_long(&new.called("[]"), MOST);
    }
}

fn check_key(place: &Place<'_>, key: &str, report: &mut Report) {
    for detail in names::config_key(key) {
        report.invalid_value(place, json!(key), detail);
    }
}

fn decoded(place: &Place<'_>) -> Option<Vec<u8>> {
    STANDARD.decode(place.text()).ok()
}

fn check_sealed(new: &Place<'_>, old: Option<&Place<'_>>, fields: &[&str], report: &mut Report) {
    let Some(old) = old.filter(|old| old.at("immutable").is_true()) else {
        return;
    };
    if !new.at("immutable").is_true() {
        report.forbidden(&new.at("immutable"), SEALED);
    }
    for field in fields {
        report.forbid_change(&new.at(field), &old.at(field), SEALED);
    }
}

/// Rules for Secrets.
pub(super) fn check_secret(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if let Some(old) = old {
        report.check_unchanged(&new.at("type"), &old.at("type"));
    }
    check_sealed(new, old, &["data"], report);
    let data = new.at("data");
    let mut size = 0;
    for (key, value) in data.entries() {
        check_key(&value, key, report);
        match decoded(&value) {
            Some(bytes) => size += bytes.len(),
            None => report.invalid_value(&value, json!(HIDDEN), "illegal base64 data"),
        }
    }
    if size > MOST {
        report.too_long(&data, MOST);
    }
    check_type(new, report);
}

/// Some types of secrets need some keys.
fn check_type(secret: &Place<'_>, report: &mut Report) {
    let data = secret.at("data");
    match secret.at("type").text() {
        "kubernetes.io/service-account-token" => {
            let account = secret
                .at("metadata.annotations")
                .key("kubernetes.io/service-account.name");
            report.check_there(&account);
        }
        "kubernetes.io/dockercfg" => check_document(&data.key(".dockercfg"), report),
        "kubernetes.io/dockerconfigjson" => check_document(&data.key(".dockerconfigjson"), report),
        "kubernetes.io/basic-auth" => {
            let (name, password) = (data.key("username"), data.key("password"));
            if !name.is_there() && !password.is_there() {
                report.required(&name, "");
                report.required(&password, "");
            }
        }
        "kubernetes.io/ssh-auth" => report.check_there(&data.key("ssh-privatekey")),
        "kubernetes.io/tls" => {
            for key in ["tls.crt", "tls.key"] {
                if !data.key(key).is_there() {
                    report.required(&data.key(key), "");
                }
            }
        }
        _ => {}
    }
}

/// Checks that the bytes of a key are a JSON object. The errors are similar to those of Go.
fn check_document(place: &Place<'_>, report: &mut Report) {
    if !place.is_there() {
        return report.required(place, "");
    }
    let kind = match serde_json::from_slice(&decoded(place).unwrap_or_default()) {
        Ok(Value::Object(_) | Value::Null) => return,
        Ok(Value::Array(_)) => "array",
        Ok(Value::String(_)) => "string",
        Ok(Value::Number(_)) => "number",
        Ok(Value::Bool(_)) => "bool",
        Err(error) if error.is_eof() => {
            return report.invalid_value(place, json!(HIDDEN), "unexpected end of JSON input");
        }
        Err(_) => {
            return report.invalid_value(place, json!(HIDDEN), "invalid character in JSON input");
        }
    };
    let detail =
        format!("json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}");
    report.invalid_value(place, json!(HIDDEN), detail);
}

/// The name of a ClusterTrustBundle begins with its signer, so that nobody can publish a bundle under another signer's name.
pub(super) fn check_trust_bundle_name(new: &Place<'_>, _: Option<&Place<'_>>, report: &mut Report) {
    let (name, signer) = (new.at("metadata.name"), new.at("spec.signerName").text());
    let prefix = format!("{}:", signer.replace('/', ":"));
    if signer.is_empty() && name.text().contains(':') {
        report.invalid(
            &name,
            "ClusterTrustBundle without signer name must not have \":\" in its name",
        );
    } else if !signer.is_empty() && !name.text().starts_with(&prefix) {
        report.invalid(
            &name,
            format!(
                "ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
            ),
        );
    }
}
