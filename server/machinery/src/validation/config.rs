//! Checks for ConfigMaps and Secrets.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::error_list::ErrorList;
use super::field::Field;
use super::names;
use crate::json::{Value, json};

/// The maximum total size of the data in one object.
const MAX_DATA_BYTES: usize = 1024 * 1024;

/// Upstream's message for an update to an object that has `immutable` set.
const IMMUTABLE_MSG: &str = "field is immutable when `immutable` is set";

/// Replaces secret data in errors.
const REDACTED: &str = "<secret contents redacted>";

/// Checks a ConfigMap.
pub(super) fn check_config_map(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    check_immutable_flag(new, old, &["data", "binaryData"], errs);
    let (data, bytes) = (new.at("data"), new.at("binaryData"));
    let mut size = 0;
    for (key, value) in data.entries() {
        check_key(&value, key, errs);
        if bytes.key(key).is_set() {
            errs.invalid_value(&value, json!(key), "duplicate of key present in binaryData");
        }
        size += value.len();
    }
    for (key, value) in bytes.entries() {
        check_key(&value, key, errs);
        size += decoded(&value).map_or(0, |bytes| bytes.len());
    }
    if size > MAX_DATA_BYTES {
        // Upstream uses this path for errors about the whole object.
        errs.too_long(&new.with_path("[]"), MAX_DATA_BYTES);
    }
}

fn check_key(field: &Field<'_>, key: &str, errs: &mut ErrorList) {
    for detail in names::config_key(key) {
        errs.invalid_value(field, json!(key), detail);
    }
}

fn decoded(field: &Field<'_>) -> Option<Vec<u8>> {
    STANDARD.decode(field.as_str()).ok()
}

fn check_immutable_flag(
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    fields: &[&str],
    errs: &mut ErrorList,
) {
    let Some(old) = old.filter(|old| old.at("immutable").is_true()) else {
        return;
    };
    if !new.at("immutable").is_true() {
        errs.forbidden(&new.at("immutable"), IMMUTABLE_MSG);
    }
    for field in fields {
        errs.forbid_change(&new.at(field), &old.at(field), IMMUTABLE_MSG);
    }
}

/// Checks a Secret.
pub(super) fn check_secret(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if let Some(old) = old {
        errs.check_immutable(&new.at("type"), &old.at("type"));
    }
    check_immutable_flag(new, old, &["data"], errs);
    let data = new.at("data");
    let mut size = 0;
    for (key, value) in data.entries() {
        check_key(&value, key, errs);
        match decoded(&value) {
            Some(bytes) => size += bytes.len(),
            None => errs.invalid_value(&value, json!(REDACTED), "illegal base64 data"),
        }
    }
    if size > MAX_DATA_BYTES {
        errs.too_long(&data, MAX_DATA_BYTES);
    }
    check_type(new, errs);
}

/// Checks the keys that well-known secret types require.
fn check_type(secret: &Field<'_>, errs: &mut ErrorList) {
    let data = secret.at("data");
    match secret.at("type").as_str() {
        "kubernetes.io/service-account-token" => {
            let account = secret
                .at("metadata.annotations")
                .key("kubernetes.io/service-account.name");
            errs.check_required(&account);
        }
        "kubernetes.io/dockercfg" => check_json_object(&data.key(".dockercfg"), errs),
        "kubernetes.io/dockerconfigjson" => check_json_object(&data.key(".dockerconfigjson"), errs),
        "kubernetes.io/basic-auth" => {
            let (name, password) = (data.key("username"), data.key("password"));
            if !name.is_set() && !password.is_set() {
                errs.required(&name, "");
                errs.required(&password, "");
            }
        }
        "kubernetes.io/ssh-auth" => errs.check_required(&data.key("ssh-privatekey")),
        "kubernetes.io/tls" => {
            for key in ["tls.crt", "tls.key"] {
                if !data.key(key).is_set() {
                    errs.required(&data.key(key), "");
                }
            }
        }
        _ => {}
    }
}

/// Checks that a value decodes to a JSON object. The messages approximate Go's.
fn check_json_object(field: &Field<'_>, errs: &mut ErrorList) {
    if !field.is_set() {
        return errs.required(field, "");
    }
    let kind = match serde_json::from_slice(&decoded(field).unwrap_or_default()) {
        Ok(Value::Object(_) | Value::Null) => return,
        Ok(Value::Array(_)) => "array",
        Ok(Value::String(_)) => "string",
        Ok(Value::Number(_)) => "number",
        Ok(Value::Bool(_)) => "bool",
        Err(error) if error.is_eof() => {
            return errs.invalid_value(field, json!(REDACTED), "unexpected end of JSON input");
        }
        Err(_) => {
            return errs.invalid_value(field, json!(REDACTED), "invalid character in JSON input");
        }
    };
    let detail =
        format!("json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}");
    errs.invalid_value(field, json!(REDACTED), detail);
}
