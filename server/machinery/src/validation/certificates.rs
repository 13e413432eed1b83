//! Checks for CertificateSigningRequests, PodCertificateRequests and ClusterTrustBundles.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use x509_parser::certificate::X509Certificate;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::error::X509Error;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey;

use super::error_list::ErrorList;
use super::field::{Field, semantic_eq};
use super::names;
use crate::json::json;
use crate::meta::time;

const MAX_SIGNER_NAME_LEN: usize = 571;
const MAX_TRUST_BUNDLE_BYTES: usize = 1024 * 1024;
const MAX_STUB_REQUEST_BYTES: usize = 10 * 1024;

/// The bounds of the lifetime of a pod certificate, in seconds.
const MIN_LIFETIME: i64 = 3600;
const MAX_LIFETIME: i64 = 91 * 24 * 3600;
const MAX_KUBERNETES_LIFETIME: i64 = 24 * 3600;

/// How far, in seconds, the renewal of a pod certificate must be from both ends of its lifetime.
const REFRESH_MARGIN: i64 = 600;

/// Stands for a long value in an error.
const OMITTED: &str = "<value omitted>";

/// Checks a name such as `example.com/signer`.
pub(super) fn check_signer_name(field: &Field<'_>, errs: &mut ErrorList) {
    if field.is_empty() {
        return errs.required(field, "");
    }
    let Some((domain, path)) = field
        .as_str()
        .split_once('/')
        .filter(|(_, path)| !path.contains('/'))
    else {
        return errs.invalid(
            field,
            "must be a fully qualified domain and path of the form 'example.com/signer-name'",
        );
    };
    if domain.len() > 253 || field.len() > MAX_SIGNER_NAME_LEN {
        return errs.too_long(
            field,
            if domain.len() > 253 {
                253
            } else {
                MAX_SIGNER_NAME_LEN
            },
        );
    }
    let labels = domain.split('.').map(|label| (label, names::label(label)));
    for (label, errors) in labels.chain(
        path.split('.')
            .map(|label| (label, names::subdomain(label))),
    ) {
        errs.invalid_each(
            field,
            errors
                .iter()
                .map(|error| format!("validating label {label:?}: {error}"))
                .collect(),
        );
    }
    if !domain.contains('.') {
        errs.invalid(
            field,
            "should be a domain with at least two segments separated by dots",
        );
    }
}

/// Checks `maxExpirationSeconds` against the limit for `signerName`.
pub(super) fn check_max_expiration(request: &Field<'_>, errs: &mut ErrorList) {
    let domain = request
        .at("signerName")
        .as_str()
        .split('/')
        .next()
        .unwrap_or_default();
    let max = if format!(".{domain}").ends_with(".kubernetes.io") {
        MAX_KUBERNETES_LIFETIME
    } else {
        MAX_LIFETIME
    };
    let seconds = request.at("maxExpirationSeconds");
    let bound = match seconds.as_i64() {
        Some(value) if value < MIN_LIFETIME => format!(">= {MIN_LIFETIME}"),
        Some(value) if value > max => format!("<= {max}"),
        _ => return,
    };
    errs.invalid(
        &seconds,
        format!("if provided, maxExpirationSeconds must be {bound}"),
    );
}

fn decoded(field: &Field<'_>) -> Vec<u8> {
    STANDARD.decode(field.as_str()).unwrap_or_default()
}

/// Returns the DER encodings of the certificates in PEM text.
fn parse_certificates(text: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let mut certificates = Vec::new();
    for (index, block) in Pem::iter_from_buffer(text).enumerate() {
        let block =
            block.map_err(|_| format!("entry {index} is not a PEM block without headers"))?;
        if block.label != "CERTIFICATE" {
            return Err(format!(
                "only CERTIFICATE PEM blocks are allowed, found {:?}",
                block.label
            ));
        }
        block
            .parse_x509()
            .map_err(|_| format!("entry {index} does not parse as X.509"))?;
        certificates.push(block.contents);
    }
    match certificates.is_empty() {
        true => Err("must contain at least one CERTIFICATE PEM block".to_owned()),
        false => Ok(certificates),
    }
}

/// Parses a PKCS#10 request and verifies its signature. Only the signer can verify P-521.
fn parse_request(der: &[u8]) -> Result<X509CertificationRequest<'_>, &'static str> {
    let (_, request) =
        X509CertificationRequest::from_der(der).map_err(|_| "must be a valid PKCS#10 CSR")?;
    match request.verify_signature() {
        Ok(()) | Err(X509Error::SignatureUnsupportedAlgorithm) => Ok(request),
        Err(_) => Err("invalid signature"),
    }
}

/// Checks the request of a new CertificateSigningRequest. An update cannot change it.
pub(super) fn check_signing_request(
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    if old.is_some() {
        return;
    }
    let field = new.at("spec.request");
    let block = Pem::iter_from_buffer(&decoded(&field))
        .next()
        .and_then(Result::ok);
    let error = match block.filter(|block| block.label == "CERTIFICATE REQUEST") {
        Some(block) => parse_request(&block.contents).err(),
        None => Some("PEM block type must be CERTIFICATE REQUEST"),
    };
    if let Some(detail) = error {
        errs.invalid_value(&field, json!(OMITTED), detail);
    }
}

/// Checks a write to the `approval` subresource. A decision is final.
pub(super) fn check_approval(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let conditions = new.at("status.conditions");
    if count_conditions(new, "Approved") > 0 && count_conditions(new, "Denied") > 0 {
        errs.invalid(
            &conditions,
            "Approved and Denied conditions are mutually exclusive",
        );
    }
    for kind in ["Approved", "Denied", "Failed"] {
        if old.is_some_and(|old| count_conditions(new, kind) < count_conditions(old, kind)) {
            errs.forbidden(
                &conditions,
                format!("updates may not remove a condition of type {kind:?}"),
            );
        }
    }
}

/// Checks a write to the `status` subresource. A signer cannot approve, and issues only once.
pub(super) fn check_signing(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    check_approval(new, Some(old), errs);
    for kind in ["Approved", "Denied"]
        .into_iter()
        .filter(|kind| count_conditions(new, kind) > count_conditions(old, kind))
    {
        errs.forbidden(
            &new.at("status.conditions"),
            format!("updates may not add a condition of type {kind:?}"),
        );
    }
    let (certificate, issued) = (new.at("status.certificate"), old.at("status.certificate"));
    if !issued.is_empty() {
        errs.forbid_change(
            &certificate,
            &issued,
            "updates may not modify existing certificate content",
        );
    } else if !certificate.is_empty()
        && let Err(detail) = parse_certificates(&decoded(&certificate))
    {
        errs.invalid_value(&certificate, json!("<certificate data>"), detail);
    }
}

fn count_conditions(request: &Field<'_>, kind: &str) -> usize {
    request.value["status"]["conditions"]
        .items()
        .iter()
        .filter(|condition| condition["type"] == kind)
        .count()
}

/// Checks that the name of a bundle starts with its signer, so that one signer cannot impersonate another.
fn check_bundle_name(name: &Field<'_>, signer: &str, errs: &mut ErrorList) {
    let prefix = if signer.is_empty() {
        String::new()
    } else {
        format!("{}:", signer.replace('/', ":"))
    };
    match name.as_str().strip_prefix(&prefix) {
        Some(rest) if signer.is_empty() && rest.contains(':') => {
            errs.invalid(
                name,
                "ClusterTrustBundle without signer name must not have \":\" in its name",
            );
        }
        Some(rest) => errs.invalid_each(name, names::subdomain(rest)),
        None => errs.invalid(
            name,
            format!(
                "ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
            ),
        ),
    }
}

/// Checks the name of a bundle in a projected volume.
pub(super) fn check_bundle_reference(name: &Field<'_>, errs: &mut ErrorList) {
    let signer = name
        .as_str()
        .rsplit_once(':')
        .map_or("", |(signer, _)| signer);
    check_bundle_name(name, signer, errs);
}

pub(super) fn check_trust_bundle(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    check_bundle_name(
        &new.at("metadata.name"),
        new.at("spec.signerName").as_str(),
        errs,
    );
    let bundle = new.at("spec.trustBundle");
    if old.is_some_and(|old| old.at("spec.trustBundle").value == bundle.value) {
        return;
    }
    if bundle.len() > MAX_TRUST_BUNDLE_BYTES {
        return errs.too_long(&bundle, MAX_TRUST_BUNDLE_BYTES);
    }
    let check = |certificates: Vec<Vec<u8>>| {
        let mut seen = HashSet::new();
        for (index, der) in certificates.iter().enumerate() {
            if !X509Certificate::from_der(der).is_ok_and(|(_, certificate)| certificate.is_ca()) {
                return Err(format!("entry {index} does not have the CA bit set"));
            } else if !seen.insert(der) {
                return Err(format!("entry {index} is a duplicate trust anchor"));
            }
        }
        Ok(())
    };
    if let Err(detail) = parse_certificates(bundle.as_str().as_bytes()).and_then(check) {
        errs.invalid_value(&bundle, json!(OMITTED), detail);
    }
}

/// Checks the key in a new PodCertificateRequest.
pub(super) fn check_pod_request(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let field = new.at("spec.stubPKCS10Request");
    let der = decoded(&field);
    let error = match parse_request(&der) {
        _ if old.is_some() => None,
        _ if der.len() > MAX_STUB_REQUEST_BYTES => {
            return errs.too_long(&field, MAX_STUB_REQUEST_BYTES);
        }
        Err(error) => Some(error),
        Ok(request) => match request.certification_request_info.subject_pki.parsed() {
            Ok(PublicKey::RSA(key)) if ![3072, 4096].contains(&key.key_size()) => {
                Some("RSA keys must have modulus size 3072 or 4096")
            }
            Ok(PublicKey::EC(point)) if point.key_size() < 256 => {
                Some("elliptic public keys must use curve P256, P384, or P521")
            }
            _ => None,
        },
    };
    if let Some(detail) = error {
        errs.invalid_value(&field, json!(OMITTED), detail);
    }
}

/// Checks that a PodCertificateRequest is issued, denied or failed once, and does not change otherwise.
pub(super) fn check_pod_request_status(
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    let Some(old) = old else { return };
    let (status, before) = (new.at("status"), old.at("status"));
    let detail = match status.value["conditions"].items() {
        _ if semantic_eq(status.value, before.value) => return,
        _ if !before.at("conditions").is_empty() => {
            "immutable after PodCertificateRequest is issued, denied, or failed"
        }
        [] => r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#,
        [condition] if condition["type"] == "Issued" => {
            return check_issued(&new.at("spec"), &status, errs);
        }
        [_] if status.len() == 1 => return,
        [_] => {
            "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
        }
        _ => r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#,
    };
    errs.invalid_value(&status, json!(OMITTED), detail);
}

/// Checks that an issued certificate is for the requested key, and that the times in the status are its own.
fn check_issued(spec: &Field<'_>, status: &Field<'_>, errs: &mut ErrorList) {
    let chain = status.at("certificateChain");
    let certificates = match parse_certificates(chain.as_str().as_bytes()) {
        Ok(certificates) => certificates,
        Err(detail) => return errs.invalid_value(&chain, json!(OMITTED), detail),
    };
    let Ok((_, leaf)) = X509Certificate::from_der(&certificates[0]) else {
        return;
    };
    let request = decoded(&spec.at("stubPKCS10Request"));
    if !parse_request(&request).is_ok_and(|request| {
        request.certification_request_info.subject_pki.raw == leaf.public_key().raw
    }) {
        return errs.invalid_value(
            &chain,
            json!(OMITTED),
            "leaf certificate was not issued to the requested public key",
        );
    }
    let (start, end) = (
        leaf.validity().not_before.timestamp(),
        leaf.validity().not_after.timestamp(),
    );
    let max = spec
        .at("maxExpirationSeconds")
        .as_i64()
        .unwrap_or(MAX_LIFETIME);
    if !(MIN_LIFETIME..=max).contains(&(end - start)) {
        return errs.invalid_value(
            &chain,
            json!(end - start),
            format!("leaf certificate lifetime must be between {MIN_LIFETIME} and {max} seconds"),
        );
    }
    for (name, seconds) in [("notBefore", start), ("notAfter", end)] {
        if status.at(name).as_str() != time::timestamp(seconds) {
            errs.invalid_str(
                &status.at(name),
                "must be present and consistent with the issued certificate",
            );
        }
    }
    let refresh = status.at("beginRefreshAt");
    let (earliest, latest) = (
        time::timestamp(start + REFRESH_MARGIN),
        time::timestamp(end - REFRESH_MARGIN),
    );
    if !(earliest.as_str()..=latest.as_str()).contains(&refresh.as_str()) {
        errs.invalid_str(
            &refresh,
            "must be present and in the range [notbefore+10min, notafter-10min]",
        );
    }
}
