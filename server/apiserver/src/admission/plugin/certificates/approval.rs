//! CertificateApproval: approving a CSR requires the `approve` verb on its signer.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::signer_name;
use crate::admission::WriteCheck;
use crate::options::AdmissionPlugin;

pub(super) async fn validate(check: &mut WriteCheck<'_>, old: &Value) -> Result<(), Status> {
    if !check
        .admission
        .is_enabled(AdmissionPlugin::CertificateApproval)
    {
        return Ok(());
    }
    check
        .authorize_signer("approve", "requests with", signer_name(old))
        .await
}
