//! CertificateSigning: changing the status of a CSR requires the `sign` verb on its signer.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::signer_name;
use crate::admission::WriteCheck;
use crate::options::AdmissionPlugin;

pub(super) async fn validate(
    check: &mut WriteCheck<'_>,
    old: &Value,
    new: &Value,
) -> Result<(), Status> {
    if !check
        .admission
        .is_enabled(AdmissionPlugin::CertificateSigning)
        || old["status"] == new["status"]
    {
        return Ok(());
    }
    check
        .authorize_signer("sign", "requests with", signer_name(old))
        .await
}
