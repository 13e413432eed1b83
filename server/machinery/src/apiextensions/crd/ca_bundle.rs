//! Validates the CA bundle of a conversion webhook.

use base64::Engine as _;

use crate::json::Value;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// Returns upstream's error message if a `caBundle` is invalid. A missing or empty bundle is valid.
pub(super) fn error_message(bundle: &Value) -> Option<&'static str> {
    let bundle = bundle.as_str().filter(|str_value| !str_value.is_empty())?;
    let engine = base64::engine::general_purpose::STANDARD;
    let bytes = engine.decode(bundle).unwrap_or_default();
    let str_value = String::from_utf8_lossy(&bytes);
    let Some((_, rest)) = str_value.split_once(BEGIN) else {
        return Some("unable to load root certificates: unable to parse bytes as PEM block");
    };
    let is_certificate = rest.split(BEGIN).any(|rest| {
        let body: Option<String> = rest
            .split_once(END)
            .map(|(body, _)| body.split_ascii_whitespace().collect());
        // A certificate is an ASN.1 SEQUENCE.
        let bytes = body.and_then(|body| engine.decode(body).ok());
        bytes.is_some_and(|bytes| bytes.first() == Some(&0x30))
    });
    (!is_certificate)
        .then_some("unable to load root certificates: no valid certificate authority data seen")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn a_bundle_has_at_least_one_certificate() {
        let bundle =
            |str_value: &str| json!(base64::engine::general_purpose::STANDARD.encode(str_value));
        assert_eq!(error_message(&Value::Null), None);
        assert_eq!(error_message(&json!("")), None);
        assert_eq!(
            error_message(&bundle(&format!("{BEGIN}\nMIID\nAAAA\n{END}\n"))),
            None
        );
        // cert-manager ships this placeholder in its CRDs until it injects a real bundle.
        let placeholder = error_message(&json!("Cg==")).unwrap();
        assert!(placeholder.ends_with("unable to parse bytes as PEM block"));
        assert!(error_message(&bundle(&format!("{BEGIN}\n!\n{END}\n"))).is_some());
    }
}
