//! The certificates that a webhook is trusted by.

use base64::Engine as _;

use crate::json::Value;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// What is wrong with a `caBundle`, in upstream's words. None or an empty one is fine.
pub(super) fn fault(bundle: &Value) -> Option<&'static str> {
    let bundle = bundle.as_str().filter(|text| !text.is_empty())?;
    let engine = base64::engine::general_purpose::STANDARD;
    let bytes = engine.decode(bundle).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let Some((_, rest)) = text.split_once(BEGIN) else {
        return Some("unable to load root certificates: unable to parse bytes as PEM block");
    };
    let is_certificate = rest.split(BEGIN).any(|rest| {
        let body: Option<String> = rest
            .split_once(END)
            .map(|(body, _)| body.split_ascii_whitespace().collect());
        // A certificate is a sequence of ASN.1.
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
        let bundle = |text: &str| json!(base64::engine::general_purpose::STANDARD.encode(text));
        assert_eq!(fault(&Value::Null), None);
        assert_eq!(fault(&json!("")), None);
        assert_eq!(
            fault(&bundle(&format!("{BEGIN}\nMIID\nAAAA\n{END}\n"))),
            None
        );
        // cert-manager puts this into its definitions, until it has a real one.
        let placeholder = fault(&json!("Cg==")).unwrap();
        assert!(placeholder.ends_with("unable to parse bytes as PEM block"));
        assert!(fault(&bundle(&format!("{BEGIN}\n!\n{END}\n"))).is_some());
    }
}
