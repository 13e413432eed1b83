//! The plugins for CertificateSigningRequests and ClusterTrustBundles.

pub(crate) mod approval;
pub(crate) mod ctbattest;
pub(crate) mod signing;
pub(crate) mod subjectrestriction;

use holdfast_machinery::auth::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::WriteCheck;

pub(crate) const CERTIFICATES: &str = "certificates.k8s.io";

impl WriteCheck<'_> {
    /// Runs the plugin that guards the written resource or subresource.
    pub(crate) async fn check_signer(&mut self, new: &Value) -> Result<(), Status> {
        let old = self.old.unwrap_or(&Value::Null);
        match (self.attrs.resource, self.attrs.subresource) {
            (_, "approval") => approval::validate(self, old).await,
            (_, "status") => signing::validate(self, old, new).await,
            ("clustertrustbundles", "") => ctbattest::validate(self, new).await,
            _ => Ok(()),
        }
    }

    /// Requires a verb on a signer, or on all signers of its domain. `phrase` is a part of the error message.
    async fn authorize_signer(
        &mut self,
        verb: &str,
        phrase: &str,
        signer: &str,
    ) -> Result<(), Status> {
        let domain = signer.split('/').next().unwrap_or_default();
        for name in [signer, &format!("{domain}/*")] {
            let attrs = Attributes {
                verb,
                group: CERTIFICATES,
                version: "*",
                resource: "signers",
                name,
                ..Attributes::default()
            };
            if self.is_allowed(attrs).await {
                return Ok(());
            }
        }
        Err(self.forbidden(&format!(
            "user not permitted to {verb} {phrase} signerName {signer:?}"
        )))
    }
}

fn signer_name(object: &Value) -> &str {
    object["spec"]["signerName"].as_str().unwrap_or_default()
}
