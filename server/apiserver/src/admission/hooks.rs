//! What the plugins for policies and webhooks share: matching, version conversion, evaluation, and calls.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_machinery::admission::expression::{Inputs, Interrupt, Session};
use holdfast_machinery::admission::matching::Matcher;
use holdfast_machinery::admission::policy::{Binding, Policy, find_param_kind};
use holdfast_machinery::admission::webhook::Response;
use holdfast_machinery::admission::{Attributes, Operation};
use holdfast_machinery::auth::{self, UserInfo};
use holdfast_machinery::cel::{AuthorizationCheck, AuthorizationDecision};
use holdfast_machinery::conversion;
use holdfast_machinery::fieldmanager::FieldManager;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::Chain;
use super::configuration::WebhookEntry;
use crate::error::REDACTED;
use crate::meta;
use crate::storage::codec::{self, Object};
use crate::storage::list::ListQuery;
use crate::storage::predicate::SelectionPredicate;

/// How long a policy that runs long waits for a thread.
const EVALUATION_QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// A write yields to the other connections on its thread after evaluating for this long.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);

/// The maximum size of a webhook's response. The largest patch takes 4 MiB in base64.
const MAX_RESPONSE_BYTES: usize = 6 << 20;

/// A request in the version that a rule matched.
pub(super) struct Versioned<'a> {
    pub(super) resource: Arc<ApiResource>,
    pub(super) object: Cow<'a, Value>,
    old: Cow<'a, Value>,
    /// The `AdmissionRequest` without its objects.
    request: Value,
}

impl Versioned<'_> {
    pub(super) fn inputs<'a>(
        &'a self,
        namespace_object: &'a Value,
        params: &'a Value,
    ) -> Inputs<'a> {
        Inputs {
            object: &self.object,
            old_object: &self.old,
            request: &self.request,
            namespace_object,
            params,
        }
    }

    /// Returns the `AdmissionRequest` for a webhook, without a UID.
    pub(super) fn to_request(&self) -> Value {
        let mut request = self.request.clone();
        request["object"] = Value::clone(&self.object);
        request["oldObject"] = Value::clone(&self.old);
        request
    }
}

/// A completed call. A later attempt reuses the result instead of sending the same request again.
pub(super) struct WebhookCall {
    pub(super) entry: Arc<WebhookEntry>,
    pub(super) round: usize,
    pub(super) request: Value,
    pub(super) result: Result<Response, String>,
}

/// Tracks which mutating policies and webhooks run in the second round: those with `IfNeeded` that ran in the first
/// round, if the object has changed since.
#[derive(Default)]
pub(super) struct Reinvocation {
    pub(super) round: usize,
    /// How often the object has changed.
    changes: usize,
    /// The name of each that has run, with the number of changes by then.
    invoked: Vec<(String, usize)>,
}

impl Reinvocation {
    pub(super) fn should_run(&self, name: &str) -> bool {
        self.round == 0
            || self
                .invoked
                .iter()
                .any(|(other, changes)| other == name && *changes < self.changes)
    }

    pub(super) fn record_change(&mut self, has_changed: bool) {
        self.changes += usize::from(has_changed);
    }

    pub(super) fn record_reinvocable(&mut self, name: String) {
        if self.round == 0 {
            self.invoked.push((name, self.changes));
        }
    }

    /// Returns false if no second round is needed, or if it is over.
    pub(super) fn start_second_round(&mut self) -> bool {
        self.round += 1;
        self.round == 1 && self.changes > 0
    }
}

impl Chain<'_> {
    /// Returns the version of the resource in which a request matches, if it does.
    pub(super) fn select(
        &mut self,
        matcher: &Matcher,
        attrs: &Attributes<'_>,
        object: &Value,
    ) -> Result<Option<Arc<ApiResource>>, Status> {
        if !matcher.may_match(attrs.resource, attrs.subresource)
            || !matcher.matches_object(attrs, object)
        {
            return Ok(None);
        }
        let resource_set = self.admission.resource_sets.current();
        let Some(version) = matcher.match_rules(attrs, attrs.name_of(object), &resource_set.scheme)
        else {
            return Ok(None);
        };
        let is_selected = match matcher.namespace_selector() {
            Some(selector) if attrs.resource.namespaced => {
                selector.matches(&*self.existing_namespace()?)
            }
            Some(selector) if attrs.is_for("", "namespaces") => {
                let is_written =
                    attrs.subresource.is_empty() && attrs.operation != Operation::Delete;
                selector.matches(if is_written { object } else { attrs.old })
            }
            _ => true,
        };
        Ok(is_selected.then(|| version.clone()))
    }

    /// Returns the namespace of the request, which is null only for a cluster-scoped resource.
    pub(super) fn existing_namespace(&mut self) -> Result<Arc<Value>, Status> {
        if !self.request.resource.namespaced {
            return Ok(Arc::default());
        }
        let namespace = self.namespace()?;
        if namespace.is_null() {
            let namespaces = meta::builtin("", "v1", "namespaces");
            return Err(Status::not_found(meta::object_ref(
                namespaces,
                &self.request.target.namespace,
            )));
        }
        Ok(namespace)
    }

    /// Converts a request to another version of its resource.
    pub(super) async fn versioned<'a>(
        &self,
        attrs: &Attributes<'a>,
        object: &'a Value,
        resource: Arc<ApiResource>,
    ) -> Result<Versioned<'a>, Status> {
        let versions = (&**attrs.resource, &*resource);
        Ok(Versioned {
            request: attrs.to_request(&resource, object, &self.options(attrs)),
            object: self.convert(attrs, Cow::Borrowed(object), versions).await?,
            old: self
                .convert(attrs, Cow::Borrowed(attrs.old), versions)
                .await?,
            resource,
        })
    }

    /// Defaults an object that was patched in some version, and converts it to the version of the request.
    pub(super) async fn accept_patched(
        &self,
        attrs: &Attributes<'_>,
        mut patched: Value,
        resource: &ApiResource,
    ) -> Result<Value, Status> {
        meta::set_defaults(attrs.subresource_kind.unwrap_or(resource), &mut patched)?;
        let converted = self.convert(attrs, Cow::Owned(patched), (resource, attrs.resource));
        Ok(converted.await?.into_owned())
    }

    async fn convert<'a>(
        &self,
        attrs: &Attributes<'_>,
        object: Cow<'a, Value>,
        (from, to): (&ApiResource, &ApiResource),
    ) -> Result<Cow<'a, Value>, Status> {
        let is_same = (&from.group, &from.version) == (&to.group, &to.version);
        if is_same || object.is_null() || attrs.subresource_kind.is_some() {
            return Ok(object);
        }
        let mut object = object.into_owned();
        if let Some(webhook) = from.webhook() {
            let (storage, api_version) = (&self.admission.storage, to.api_version());
            let converted = storage.call_conversion_webhook(webhook, &api_version, vec![object]);
            return Ok(Cow::Owned(
                Box::pin(converted).await?.pop().unwrap_or_default(),
            ));
        }
        conversion::to_storage_version(from, &mut object);
        conversion::to_served_version(to, &mut object);
        Ok(Cow::Owned(object))
    }

    /// Returns the `CreateOptions`, `UpdateOptions` or `DeleteOptions` of the request.
    fn options(&self, attrs: &Attributes<'_>) -> Value {
        if attrs.operation == Operation::Connect {
            return Value::Null;
        }
        let mut options = self.delete_options.clone().unwrap_or_else(|| {
            let fields = ["fieldManager", "fieldValidation"]
                .map(|name| (name, self.request.query.get(name)));
            fields
                .into_iter()
                .filter(|(_, value)| !value.is_empty())
                .collect()
        });
        options["apiVersion"] = "meta.k8s.io/v1".into();
        options["kind"] = format!("{:?}Options", attrs.operation).into();
        if attrs.is_dry_run {
            options["dryRun"] = json!(["All"]);
        }
        options
    }

    /// Takes over the `managedFields` that a policy or a webhook has set, as if the client had sent them.
    pub(super) fn replace_managed_fields(
        &self,
        attrs: &Attributes<'_>,
        object: &mut Object,
        sent: Option<&Value>,
    ) {
        let manager = FieldManager {
            resource: attrs.subresource_kind.unwrap_or(attrs.resource),
            manager: self.request.field_manager(),
            subresource: attrs.subresource,
            now: &meta::timestamp(self.request.now()),
            converted: &[],
        };
        let value = &object.value;
        let replaced = match sent {
            Some(_) => manager
                .update(Some(value), value, &object.managed_fields, sent)
                .ok(),
            None => Some(String::new()),
        };
        if let Some(replaced) = replaced {
            object.managed_fields = replaced.into();
        }
    }

    /// Runs an evaluation until it completes. Answers its authorization checks, and moves it to another thread if it
    /// runs long.
    pub(super) async fn evaluate<T: Send + 'static>(
        &mut self,
        inputs: Inputs<'_>,
        evaluate: impl Fn(Inputs<'_>, &Session) -> Result<T, Interrupt> + Clone + Send + 'static,
    ) -> Result<T, Status> {
        loop {
            let result = if self.session.may_run_long {
                self.evaluate_on_dedicated_thread(inputs, evaluate.clone())
                    .await?
            } else {
                let start = Instant::now();
                let result = evaluate(inputs, &self.session);
                self.evaluation_time += start.elapsed();
                result
            };
            if self.evaluation_time >= YIELD_INTERVAL {
                self.evaluation_time = Duration::ZERO;
                tokio::task::yield_now().await;
            }
            match result {
                Ok(result) => {
                    self.session.may_run_long = false;
                    return Ok(result);
                }
                Err(Interrupt::RunsLong) if self.session.may_run_long => {
                    let message = "an admission policy or match condition failed due to running out of cost budget; make the object smaller";
                    return Err(Status::new(Reason::Invalid, message));
                }
                Err(Interrupt::RunsLong) => self.session.may_run_long = true,
                Err(Interrupt::NeedsAuthorization(check)) => {
                    let decision = Box::pin(self.authorize(&check)).await;
                    self.session.decisions.push((*check, decision));
                }
            }
        }
    }

    async fn evaluate_on_dedicated_thread<T: Send + 'static>(
        &self,
        inputs: Inputs<'_>,
        evaluate: impl Fn(Inputs<'_>, &Session) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let values = [
            inputs.object,
            inputs.old_object,
            inputs.request,
            inputs.namespace_object,
            inputs.params,
        ];
        let (values, session) = (values.map(Value::clone), self.session.clone());
        let work = move |_: &_| {
            let [object, old_object, request, namespace_object, params] = &values;
            evaluate(
                Inputs {
                    object,
                    old_object,
                    request,
                    namespace_object,
                    params,
                },
                &session,
            )
        };
        let result = self
            .admission
            .long_evaluations
            .run(Some(EVALUATION_QUEUE_TIMEOUT), work)
            .await;
        result.map_err(|_| {
            let message =
                "admission policies take too long for other requests, please try again later";
            Status::new(Reason::TooManyRequests, message).with_retry_after(1)
        })
    }

    async fn authorize(&mut self, check: &AuthorizationCheck) -> AuthorizationDecision {
        let account = check.service_account.as_ref();
        let account =
            account.map(|(namespace, name)| UserInfo::for_service_account(namespace, name));
        let attrs = auth::Attributes {
            verb: &check.verb,
            path: check.path.as_deref(),
            group: &check.group,
            version: "*",
            resource: &check.resource,
            subresource: &check.subresource,
            namespace: &check.namespace,
            name: &check.name,
            field_selector: &check.field_selector,
        };
        let user = account.as_ref().unwrap_or(&self.request.auth.user);
        let decision = self.admission.authorizer.authorize(user, &attrs).await;
        if let Some(preconditions) = &decision.preconditions {
            preconditions.add_compares(&mut self.txn);
        }
        AuthorizationDecision {
            is_allowed: decision.preconditions.is_some(),
            reason: decision.reason.as_deref().unwrap_or_default().to_owned(),
            error: decision.error,
        }
    }

    /// Returns the parameters for which a policy is evaluated, or why the binding is misconfigured. A policy without
    /// parameters is evaluated once, with null.
    pub(super) async fn params(
        &mut self,
        policy: &Policy,
        binding: &Binding,
    ) -> Result<Result<Vec<Value>, String>, Status> {
        let Some(param_ref) = binding
            .param_ref
            .as_ref()
            .filter(|_| !policy.param_kind.is_null())
        else {
            return Ok(Ok(vec![Value::Null]));
        };
        let storage = &self.admission.storage;
        let mut resource_set = self.admission.resource_sets.current();
        if find_param_kind(&resource_set.scheme, &policy.param_kind).is_none() {
            // Its CRD may be new.
            resource_set = Box::pin(self.admission.resource_sets.latest(storage)).await?;
        }
        let Some(resource) = find_param_kind(&resource_set.scheme, &policy.param_kind) else {
            let (api_version, kind) = (
                policy.param_kind["apiVersion"].text(),
                policy.param_kind["kind"].text(),
            );
            return Ok(Err(format!(
                "failed to find resource referenced by paramKind: '{api_version}, Kind={kind}'"
            )));
        };
        let namespace = match (
            resource.namespaced,
            &*param_ref.namespace,
            &*self.request.target.namespace,
        ) {
            (true, "", "") => {
                return Ok(Err("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources".to_owned()));
            }
            (true, "", namespace) | (true, namespace, _) | (false, namespace @ "", _) => namespace,
            (false, ..) => {
                return Ok(Err(
                    "paramRef.namespace must not be provided for a cluster-scoped `paramKind`"
                        .to_owned(),
                ));
            }
        };
        let key = resource.key(namespace, &param_ref.name);
        let mut params = Vec::new();
        if let Some(selector) = &param_ref.selector {
            let (snapshot, predicate) = (storage.snapshot(), SelectionPredicate::default());
            let query = ListQuery {
                resource,
                namespace,
                predicate: &predicate,
                from: &key,
                revision: snapshot.revision,
                limit: 0,
            };
            let mut records = Box::pin(storage.list(&snapshot, &query)).await?;
            while let Some(record) = records.next().await? {
                let object = codec::decode(&record.value, record.mod_revision, resource)?;
                params.extend(selector.matches(&object).then_some(object));
            }
        } else {
            let found = storage.get_converted(resource, &key).await?;
            self.txn
                .compare_mod_revision_once(&key, found.as_ref().map_or(0, |found| found.revision));
            params.extend(found.map(|found| found.value(resource)).transpose()?);
        }
        if params.is_empty() && param_ref.is_required {
            return Ok(Err(
                "no params found for policy binding with `Deny` parameterNotFoundAction".to_owned(),
            ));
        }
        Ok(Ok(params))
    }

    /// Returns the request for a webhook, unless the webhook does not apply.
    pub(super) async fn match_webhook<'a>(
        &mut self,
        entry: &Arc<WebhookEntry>,
        attrs: &Attributes<'a>,
        object: &'a Value,
    ) -> Result<Option<Versioned<'a>>, Status> {
        let webhook = &entry.webhook;
        let Some(resource) = self.select(&webhook.matcher, attrs, object)? else {
            return Ok(None);
        };
        let versioned = self.versioned(attrs, object, resource).await?;
        if webhook.has_conditions() {
            let entry = entry.clone();
            let evaluate = move |inputs: Inputs<'_>, session: &Session| {
                entry.webhook.matches_conditions(inputs, session)
            };
            match self
                .evaluate(versioned.inputs(&Value::Null, &Value::Null), evaluate)
                .await?
            {
                Ok(true) => {}
                Err(message) if !webhook.ignores_failure => {
                    return Err(attrs.forbidden(object, &message));
                }
                _ => return Ok(None),
            }
        }
        if attrs.is_dry_run && !webhook.supports_dry_run {
            return Err(Status::bad_request(format!(
                "admission webhook {:?} does not support dry run",
                webhook.name
            )));
        }
        Ok(Some(versioned))
    }

    /// Calls a webhook, unless an earlier attempt has sent it the same request.
    pub(super) async fn call_webhook(
        &self,
        entry: &Arc<WebhookEntry>,
        round: usize,
        request: Value,
    ) -> WebhookCall {
        let mut calls = self.calls.iter();
        let result = match calls.find(|call| {
            Arc::ptr_eq(&call.entry, entry) && call.round == round && call.request == request
        }) {
            Some(call) => call.result.clone(),
            None => self.send_review(entry, request.clone()).await,
        };
        WebhookCall {
            entry: entry.clone(),
            round,
            request,
            result,
        }
    }

    async fn send_review(&self, entry: &WebhookEntry, request: Value) -> Result<Response, String> {
        let webhook = &entry.webhook;
        let uid = uuid::Uuid::new_v4().to_string();
        let review = webhook.review(request, &uid)?;
        let response = entry.client.call_with_limit(
            &self.admission.storage,
            webhook.timeout,
            &review,
            MAX_RESPONSE_BYTES,
        );
        let response = response
            .await
            .map_err(|error| format!("failed to call webhook: {error}"));
        webhook.parse_response(&response?, &uid)
    }

    /// Records a call, and applies the failure policy. Returns the patch, which is null if there is none. `key`
    /// identifies the call in audit annotations.
    pub(super) fn finish_call(&mut self, call: WebhookCall, key: &str) -> Result<Value, Status> {
        let (entry, result) = (call.entry.clone(), call.result.clone());
        self.calls
            .retain(|other| !Arc::ptr_eq(&other.entry, &entry) || other.round != call.round);
        self.calls.push(call);
        let name = &entry.webhook.name;
        match result {
            Ok(response) => {
                self.notes.warnings.extend(response.warnings);
                for annotation in response.audit_annotations {
                    self.annotate(|| annotation);
                }
                response.denial.map_or(Ok(response.patch), Err)
            }
            Err(error) if entry.webhook.ignores_failure => {
                // The error may quote the webhook's response, and that the object.
                let is_confidential = self
                    .admission
                    .storage
                    .is_confidential(&self.request.resource);
                let error = if is_confidential { REDACTED } else { &error };
                tracing::warn!(
                    webhook = name,
                    error,
                    "an admission webhook failed; its failure policy lets the request proceed"
                );
                self.annotate(|| (format!("failed-open.{key}"), name.clone()));
                Ok(Value::Null)
            }
            Err(error) => Err(Status::internal_error(&format!(
                "failed calling webhook {name:?}: {error}"
            ))),
        }
    }
}
