//! MutatingAdmissionWebhook: calls the matching webhooks one after another, and applies their patches.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::admission::configuration::Configuration;
use crate::admission::hooks::Reinvocation;

pub(in crate::admission) async fn admit(
    chain: &mut Chain<'_>,
    configuration: &Configuration,
    attrs: &Attributes<'_>,
    object: &mut Value,
    reinvocation: &mut Reinvocation,
) -> Result<(), Status> {
    for (index, entry) in configuration
        .mutating
        .webhooks_for(attrs)
        .iter()
        .enumerate()
    {
        let (webhook, round, id) = (&entry.webhook, reinvocation.round, index.to_string());
        if !reinvocation.should_run(&id) {
            continue;
        }
        let Some(versioned) = chain.match_webhook(entry, attrs, object).await? else {
            continue;
        };
        let key = format!("webhook.admission.k8s.io/round_{round}_index_{index}");
        let call = chain
            .call_webhook(entry, round, versioned.to_request())
            .await;
        let patch = chain.finish_call(call, &format!("mutation.{key}"))?;
        let mut is_mutated = false;
        if !patch.is_null() {
            let kind = attrs.subresource_kind.unwrap_or(&versioned.resource);
            let patched = webhook.apply_patch(kind, &versioned.object, &patch)?;
            let patched = chain
                .accept_patched(attrs, patched, &versioned.resource)
                .await?;
            is_mutated = patched != *object;
            *object = patched;
            chain.annotate(|| {
                let value = json!({ "configuration": webhook.configuration, "webhook": webhook.name, "patch": patch, "patchType": "JSONPatch" });
                (format!("patch.{key}"), value.to_string())
            });
        }
        chain.annotate(|| {
            let value = json!({ "configuration": webhook.configuration, "webhook": webhook.name, "mutated": is_mutated });
            (format!("mutation.{key}"), value.to_string())
        });
        reinvocation.record_change(is_mutated);
        if webhook.is_reinvocable {
            reinvocation.record_reinvocable(id);
        }
    }
    Ok(())
}
