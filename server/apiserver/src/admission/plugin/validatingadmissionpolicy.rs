//! ValidatingAdmissionPolicy: evaluates each matching policy for each of its bindings and parameters.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::expression::{Inputs, Session};
use holdfast_machinery::admission::policy::{Binding, Failure, Verdict};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::admission::configuration::Configuration;
use crate::admission::hooks::Versioned;
use crate::error::REDACTED;

/// The maximum number of failures in the audit annotation.
const MAX_AUDITED_FAILURES: usize = 50;

/// A response has no room for more.
const MAX_WARNINGS: usize = 64;

pub(in crate::admission) async fn validate(
    chain: &mut Chain<'_>,
    configuration: &Configuration,
    attrs: &Attributes<'_>,
    object: &Value,
) -> Result<(), Status> {
    let mut results = Results::default();
    let mut versions: Vec<Versioned<'_>> = Vec::new();
    let policies: Vec<_> = configuration.validating.policies_for(attrs).collect();
    for bound in policies {
        let policy = &bound.policy.value;
        let Some(resource) = chain.select(&policy.matcher, attrs, object)? else {
            continue;
        };
        for binding in &bound.bindings {
            let binding = &binding.value;
            if chain.select(&binding.matcher, attrs, object)?.is_none() {
                continue;
            }
            let all_params = chain
                .params(policy, binding)
                .await?
                .unwrap_or_else(|message| {
                    if !policy.ignores_failure {
                        results.deny(
                            binding,
                            Failure::from_error(
                                0,
                                format!("failed to configure binding: {message}"),
                            ),
                        );
                    }
                    Vec::new()
                });
            let index = versions
                .iter()
                .position(|versioned| Arc::ptr_eq(&versioned.resource, &resource));
            if index.is_none() {
                versions.push(chain.versioned(attrs, object, resource.clone()).await?);
            }
            let versioned = &versions[index.unwrap_or(versions.len() - 1)];
            let namespace = chain.existing_namespace()?;
            for params in &all_params {
                let policy = bound.policy.clone();
                let evaluate = move |inputs: Inputs<'_>, session: &Session| {
                    policy.value.validate(inputs, session)
                };
                let verdict = chain
                    .evaluate(versioned.inputs(&namespace, params), evaluate)
                    .await?;
                results.add(binding, verdict);
            }
        }
    }
    results.finish(chain, attrs, object)
}

/// What the policies of one request have decided.
#[derive(Default)]
struct Results {
    /// The first failure that denies the request, with its complete message.
    denial: Option<Failure>,
    warnings: Vec<String>,
    audited: Vec<Value>,
    /// The distinct values of each audit annotation.
    annotations: BTreeMap<String, Vec<String>>,
}

impl Results {
    /// Applies the actions of a binding.
    fn add(&mut self, binding: &Binding, verdict: Verdict) {
        let Binding {
            name,
            policy,
            actions,
            ..
        } = binding;
        for failure in verdict.failures {
            for action in actions {
                match action.as_str() {
                    "Warn" if self.warnings.len() >= MAX_WARNINGS => {}
                    "Warn" => self.warnings.push(format!(
                        "Validation failed for ValidatingAdmissionPolicy '{policy}' with binding '{name}': {}",
                        failure.message
                    )),
                    "Audit" => self.audited.push(json!({
                        "message": failure.message, "policy": policy, "binding": name,
                        "expressionIndex": failure.index, "validationActions": actions,
                    })),
                    _ => self.deny(binding, failure.clone()),
                }
            }
        }
        for annotation in verdict.audit_annotations {
            match annotation {
                Ok((key, value)) => {
                    let values = self
                        .annotations
                        .entry(format!("{policy}/{key}"))
                        .or_default();
                    if !values.contains(&value) {
                        values.push(value);
                    }
                }
                Err(message) => self.deny(binding, Failure::from_error(0, message)),
            }
        }
    }

    fn deny(&mut self, Binding { name, policy, .. }: &Binding, failure: Failure) {
        self.denial.get_or_insert_with(|| Failure {
            message: format!(
                "ValidatingAdmissionPolicy '{policy}' with binding '{name}' denied request: {}",
                failure.message
            ),
            ..failure
        });
    }

    fn finish(
        mut self,
        chain: &mut Chain<'_>,
        attrs: &Attributes<'_>,
        object: &Value,
    ) -> Result<(), Status> {
        chain.notes.warnings.append(&mut self.warnings);
        for (key, values) in self.annotations {
            chain.annotate(|| (key, values.join(", ")));
        }
        if !self.audited.is_empty() {
            self.audited.truncate(MAX_AUDITED_FAILURES);
            if chain
                .admission
                .storage
                .is_confidential(&chain.request.resource)
            {
                for failure in &mut self.audited {
                    failure["message"] = REDACTED.into();
                }
            }
            let key = "validation.policy.admission.k8s.io/validation_failure";
            chain.annotate(|| (key.to_owned(), Value::from(self.audited).to_string()));
        }
        self.denial.map_or(Ok(()), |failure| {
            let error = attrs
                .forbidden(object, &failure.message)
                .sent_as(failure.code(), &failure.reason);
            Err(error.with_cause("", failure.message, ""))
        })
    }
}
