//! CertificateSubjectRestriction, and NodeRestriction's rule for the subject of a kubelet's CSR.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::auth::MASTERS_GROUP;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_net::tls::CertificateSubject;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::FromDer as _;

use crate::admission::WriteCheck;
use crate::options::AdmissionPlugin;

impl WriteCheck<'_> {
    /// Checks the subject of a new CSR.
    pub(crate) fn check_subject(&self, node: Option<&str>, new: &Value) -> Result<(), Status> {
        let subject = || {
            parse_subject(new).ok_or_else(|| {
                self.forbidden("failed to parse CSR: it must be a CERTIFICATE REQUEST in PEM form")
            })
        };
        match (new["spec"]["signerName"].as_str().unwrap_or_default(), node) {
            ("kubernetes.io/kube-apiserver-client", _)
                if self.admission.is_enabled(AdmissionPlugin::CertificateSubjectRestriction) && subject()?.organizations.iter().any(|group| group == MASTERS_GROUP) =>
            {
                Err(self.forbidden("use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed"))
            }
            ("kubernetes.io/kubelet-serving" | "kubernetes.io/kube-apiserver-client-kubelet", Some(node))
                if subject()?.name != self.request.auth.user.name =>
            {
                Err(self.forbidden(&format!("can only create a node CSR with CN=system:node:{node}")))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the subject of a CertificateSigningRequest.
fn parse_subject(object: &Value) -> Option<CertificateSubject> {
    let pem = STANDARD.decode(object["spec"]["request"].as_str()?).ok()?;
    let (_, block) = parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents).ok()?;
    CertificateSubject::from_name(&request.certification_request_info.subject)
}
