//! ClusterTrustBundleAttest: writing a bundle with a signer requires the `attest` verb on that signer.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::signer_name;
use crate::admission::WriteCheck;
use crate::options::AdmissionPlugin;

pub(super) async fn validate(check: &mut WriteCheck<'_>, new: &Value) -> Result<(), Status> {
    if !check
        .admission
        .is_enabled(AdmissionPlugin::ClusterTrustBundleAttest)
        || signer_name(new).is_empty()
    {
        return Ok(());
    }
    check
        .authorize_signer("attest", "for", signer_name(new))
        .await
}
