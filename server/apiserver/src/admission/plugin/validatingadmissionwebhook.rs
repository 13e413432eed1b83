//! ValidatingAdmissionWebhook: calls the matching webhooks concurrently.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::admission::configuration::Configuration;

/// If several webhooks reject the request, returns the error of the first in the configured order.
pub(in crate::admission) async fn validate(
    chain: &mut Chain<'_>,
    configuration: &Configuration,
    attrs: &Attributes<'_>,
    object: &Value,
) -> Result<(), Status> {
    let mut requests = Vec::new();
    for entry in configuration.validating.webhooks_for(attrs) {
        if let Some(versioned) = chain.match_webhook(entry, attrs, object).await? {
            requests.push((entry, versioned.to_request()));
        }
    }
    let mut calls = Vec::new();
    for (entry, request) in requests {
        calls.push(chain.call_webhook(entry, 0, request));
    }
    let mut result = Ok(());
    for (index, call) in futures_util::future::join_all(calls)
        .await
        .into_iter()
        .enumerate()
    {
        let key = format!("validating.webhook.admission.k8s.io/round_0_index_{index}");
        result = result.and(chain.finish_call(call, &key).map(drop));
    }
    result
}
