//! MutatingAdmissionPolicy: applies the mutations of each matching policy, for each of its bindings and parameters.

use std::sync::Arc;

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::expression::{Inputs, Session};
use holdfast_machinery::admission::policy::{Binding, Policy};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::admission::Chain;
use crate::admission::configuration::{BoundPolicy, Configuration, Stored};
use crate::admission::hooks::Reinvocation;
use crate::meta;

/// A policy with one binding and one parameter object.
struct Invocation<'a> {
    policy: &'a Arc<Stored<Policy>>,
    binding: &'a Stored<Binding>,
    params: Value,
    /// The version of the resource that the policy matches.
    resource: Arc<ApiResource>,
}

pub(in crate::admission) async fn admit(
    chain: &mut Chain<'_>,
    configuration: &Configuration,
    attrs: &Attributes<'_>,
    object: &mut Value,
    reinvocation: &mut Reinvocation,
) -> Result<(), Status> {
    if object.is_null() {
        return Ok(());
    }
    let invocations = select(chain, configuration, attrs, object).await?;
    let mut has_run = false;
    for invocation in &invocations {
        let (policy, binding, params) = (invocation.policy, invocation.binding, &invocation.params);
        let id = [
            &binding.key,
            meta::field(params, "namespace"),
            meta::field(params, "name"),
        ]
        .join("/");
        if !reinvocation.should_run(&id) {
            continue;
        }
        // A policy that another member has deleted must not change the object any more.
        chain
            .txn
            .compare_mod_revision_once(&binding.key, binding.revision);
        chain
            .txn
            .compare_mod_revision_once(&policy.key, policy.revision);
        let before = object.clone();
        if invocation.run(chain, attrs, object).await? {
            has_run = true;
            reinvocation.record_change(before != *object);
            if policy.value.is_reinvocable {
                reinvocation.record_reinvocable(id);
            }
        }
    }
    // As in upstream, running any mutation causes a second round, even if it changes nothing.
    reinvocation.record_change(has_run && reinvocation.round == 0);
    Ok(())
}

/// Matches all policies against the object as it is before their mutations.
async fn select<'a>(
    chain: &mut Chain<'_>,
    configuration: &'a Configuration,
    attrs: &Attributes<'_>,
    object: &Value,
) -> Result<Vec<Invocation<'a>>, Status> {
    let mut invocations = Vec::new();
    let policies: Vec<_> = configuration.mutating.policies_for(attrs).collect();
    for BoundPolicy { policy, bindings } in policies {
        let Some(resource) = chain.select(&policy.value.matcher, attrs, object)? else {
            continue;
        };
        for binding in bindings {
            if chain
                .select(&binding.value.matcher, attrs, object)?
                .is_none()
            {
                continue;
            }
            match chain.params(&policy.value, &binding.value).await? {
                Ok(all) => invocations.extend(all.into_iter().map(|params| Invocation {
                    policy,
                    binding,
                    params,
                    resource: resource.clone(),
                })),
                Err(_) if policy.value.ignores_failure => {}
                Err(message) => {
                    return Err(denial(
                        &binding.value,
                        attrs,
                        object,
                        &format!("failed to configure binding: {message}"),
                    ));
                }
            }
        }
    }
    Ok(invocations)
}

impl Invocation<'_> {
    /// Applies the mutations in order. Returns false if the match conditions do not hold.
    async fn run(
        &self,
        chain: &mut Chain<'_>,
        attrs: &Attributes<'_>,
        object: &mut Value,
    ) -> Result<bool, Status> {
        let namespace = chain.existing_namespace()?;
        let versioned = chain
            .versioned(attrs, object, self.resource.clone())
            .await?;
        let policy = self.policy.clone();
        let evaluate = move |inputs: Inputs<'_>, session: &Session| {
            policy.value.matches_conditions(inputs, session)
        };
        match chain
            .evaluate(versioned.inputs(&namespace, &self.params), evaluate)
            .await?
        {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(message) => return self.fail(attrs, object, &message).map(|()| false),
        }
        let kind = attrs
            .subresource_kind
            .map_or_else(|| self.resource.clone(), |kind| Arc::new(kind.clone()));
        for index in 0..self.policy.value.mutation_count() {
            let versioned = chain
                .versioned(attrs, object, self.resource.clone())
                .await?;
            let (policy, kind) = (self.policy.clone(), kind.clone());
            let evaluate = move |inputs: Inputs<'_>, session: &Session| {
                policy.value.mutate(index, &kind, inputs, session)
            };
            match chain
                .evaluate(versioned.inputs(&namespace, &self.params), evaluate)
                .await?
            {
                Ok(patched) => {
                    *object = chain.accept_patched(attrs, patched, &self.resource).await?
                }
                Err(message) => self.fail(attrs, object, &message)?,
            }
        }
        Ok(true)
    }

    /// Applies the failure policy to an expression that has failed.
    fn fail(&self, attrs: &Attributes<'_>, object: &Value, message: &str) -> Result<(), Status> {
        if self.policy.value.ignores_failure {
            return Ok(());
        }
        Err(denial(&self.binding.value, attrs, object, message).sent_as(403, "Invalid"))
    }
}

fn denial(binding: &Binding, attrs: &Attributes<'_>, object: &Value, message: &str) -> Status {
    let message = format!(
        "policy '{}' with binding '{}' denied request: {message}",
        binding.policy, binding.name
    );
    let error = attrs.forbidden(object, "").with_cause("", &message, "");
    Status { message, ..error }
}
