//! The admission chain of one write: a mutating phase, and a validating phase.

use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::admission::expression::Session;
use holdfast_machinery::admission::{Attributes, Operation};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::configuration::Configuration;
use super::hooks::{Reinvocation, WebhookCall};
use super::{Admission, plugin};
use crate::meta;
use crate::options::AdmissionPlugin as Plugin;
use crate::request::Request;
use crate::request::recorder::Notes;
use crate::storage::Txn;
use crate::storage::codec::Object;

type Mutator = fn(&mut Chain<'_>, &Attributes<'_>, &mut Value) -> Result<(), Status>;
type Validator = fn(&mut Chain<'_>, &Attributes<'_>, &Value) -> Result<(), Status>;

/// The built-in mutating plugins, in upstream's order. Policies and webhooks follow.
const MUTATORS: [(Plugin, Mutator); 11] = [
    (
        Plugin::NamespaceLifecycle,
        plugin::namespacelifecycle::admit,
    ),
    (Plugin::LimitRanger, plugin::limitranger::admit),
    (Plugin::ServiceAccount, plugin::serviceaccount::admit),
    (
        Plugin::TaintNodesByCondition,
        plugin::taintnodesbycondition::admit,
    ),
    (Plugin::Priority, plugin::priority::admit),
    (
        Plugin::DefaultTolerationSeconds,
        plugin::defaulttolerationseconds::admit,
    ),
    (
        Plugin::DefaultStorageClass,
        plugin::defaultstorageclass::admit,
    ),
    (
        Plugin::StorageObjectInUseProtection,
        plugin::storageobjectinuseprotection::admit,
    ),
    (Plugin::RuntimeClass, plugin::runtimeclass::admit),
    (
        Plugin::DefaultIngressClass,
        plugin::defaultingressclass::admit,
    ),
    (Plugin::PodTopologyLabels, plugin::podtopologylabels::admit),
];

/// The built-in validating plugins, in upstream's order. Policies, webhooks and quotas follow.
const VALIDATORS: [(Plugin, Validator); 8] = [
    (Plugin::LimitRanger, plugin::limitranger::validate),
    (Plugin::ServiceAccount, plugin::serviceaccount::validate),
    (Plugin::PodSecurity, plugin::podsecurity::validate),
    (Plugin::Priority, plugin::priority::validate),
    (
        Plugin::PersistentVolumeClaimResize,
        plugin::persistentvolumeclaimresize::validate,
    ),
    (Plugin::RuntimeClass, plugin::runtimeclass::validate),
    (
        Plugin::NodeDeclaredFeatureValidator,
        plugin::nodedeclaredfeaturevalidator::validate,
    ),
    (
        Plugin::PodResizeValidator,
        plugin::podresizevalidator::validate,
    ),
];

/// The admission of one write, over all its attempts.
///
/// Every attempt gets the same UID and generated names. A webhook is therefore called again only if the object that it
/// would receive has changed.
pub(crate) struct Chain<'a> {
    pub(super) admission: &'a Admission,
    pub(super) request: &'a Request,
    is_dry_run: bool,
    /// The `DeleteOptions` of a delete.
    pub(super) delete_options: Option<Value>,
    /// `None` if no policy or webhook applies to this write.
    pub(super) configuration: Option<Arc<Configuration>>,
    /// Whether the configuration is that of the local replica.
    is_current: bool,
    uid: Option<String>,
    /// Pairs of a prefix and the name that was generated from it.
    names: Vec<(String, String)>,
    pub(super) calls: Vec<WebhookCall>,
    /// How long policies have been evaluated since the write last yielded.
    pub(super) evaluation_time: Duration,

    // These belong to the current attempt.
    /// The compares and operations that the plugins add to the write.
    pub(super) txn: Txn,
    pub(super) notes: Notes,
    pub(super) session: Session,
    namespace: Option<Arc<Value>>,
}

impl Admission {
    /// Returns the chain for a write. Only the built-in plugins apply, unless `has_hooks`.
    pub(crate) fn chain<'a>(
        &'a self,
        request: &'a Request,
        is_dry_run: bool,
        has_hooks: bool,
    ) -> Chain<'a> {
        Chain {
            admission: self,
            request,
            is_dry_run,
            delete_options: None,
            configuration: has_hooks.then(|| self.configurations.cached()),
            is_current: false,
            uid: None,
            names: Vec::new(),
            calls: Vec::new(),
            evaluation_time: Duration::ZERO,
            txn: Txn::default(),
            notes: Notes::default(),
            session: Session::default(),
            namespace: None,
        }
    }

    /// Runs the whole chain for the body of a request that creates no object, such as an Eviction. The member must have
    /// caught up with the leader.
    pub(crate) async fn admit_subresource(
        &self,
        request: &Request,
        kind: &ApiResource,
        body: Value,
        is_dry_run: bool,
    ) -> Result<Value, Status> {
        let mut chain = self.chain(request, is_dry_run, true);
        chain.begin_attempt(true)?;
        chain.admit_body(kind, body).await
    }

    /// Runs the policies and webhooks for the options of a connection, such as `PodExecOptions`. The member must have
    /// caught up with the leader.
    pub(crate) async fn admit_connection(
        &self,
        request: &Request,
        kind: &ApiResource,
        options: Value,
    ) -> Result<Value, Status> {
        let mut chain = self.chain(request, false, true);
        chain.begin_attempt(true)?;
        chain.run_for_body(Operation::Connect, kind, options).await
    }
}

/// Describes a request for the object itself, or for a subresource with the same kind.
pub(super) fn attributes<'a>(
    request: &'a Request,
    operation: Operation,
    old: Option<&'a Object>,
) -> Attributes<'a> {
    Attributes {
        operation,
        resource: &request.resource,
        subresource: &request.target.subresource,
        subresource_kind: None,
        namespace: &request.target.namespace,
        name: &request.target.name,
        old: old.map_or(&Value::Null, |old| &old.value),
        old_managed_fields: old.map_or("", |old| &old.managed_fields),
        user: &request.auth.user,
        is_dry_run: false,
    }
}

impl<'a> Chain<'a> {
    /// Describes the write to the plugins.
    pub(crate) fn attributes<'o>(
        &self,
        operation: Operation,
        old: Option<&'o Object>,
    ) -> Attributes<'o>
    where
        'a: 'o,
    {
        Attributes {
            is_dry_run: self.is_dry_run,
            ..attributes(self.request, operation, old)
        }
    }

    /// Starts an attempt. If `is_caught_up`, its result may be returned without a transaction, so the configuration
    /// must not be stale.
    pub(crate) fn begin_attempt(&mut self, is_caught_up: bool) -> Result<(), Status> {
        (self.txn, self.notes, self.session) = Default::default();
        (self.namespace, self.is_current) = (None, false);
        if is_caught_up {
            self.refresh()?;
        }
        // The transaction fails if a policy or a webhook has been written that this attempt may not have applied.
        if let Some(configuration) = &self.configuration {
            configuration.add_compares(&mut self.txn);
        }
        Ok(())
    }

    /// Sets the `DeleteOptions` that policies and webhooks see.
    pub(crate) fn set_delete_options(&mut self, options: Value) {
        self.delete_options = Some(options);
    }

    /// Runs the mutating phase. The object is null for a delete.
    pub(crate) async fn admit(
        &mut self,
        attrs: &Attributes<'_>,
        object: &mut Object,
    ) -> Result<(), Status> {
        self.run_mutators(attrs, &mut object.value)?;
        match self.hooks(attrs, Configuration::may_mutate)? {
            Some(configuration) => {
                Box::pin(self.run_mutating_hooks(&configuration, attrs, object)).await
            }
            None => Ok(()),
        }
    }

    /// Runs the validating phase, except for quotas. The object is null for a delete.
    pub(crate) async fn validate(
        &mut self,
        attrs: &Attributes<'_>,
        object: &Object,
    ) -> Result<(), Status> {
        for (plugin, validate) in &VALIDATORS {
            if attrs.operation != Operation::Connect && self.admission.is_enabled(*plugin) {
                validate(self, attrs, &object.value)?;
            }
        }
        if attrs.updates("", "namespaces", "") && self.admission.is_enabled(Plugin::PodSecurity) {
            Box::pin(plugin::podsecurity::check_existing_pods(
                self,
                attrs,
                &object.value,
            ))
            .await?;
        }
        match self.hooks(attrs, Configuration::may_validate)? {
            Some(configuration) => {
                Box::pin(self.run_validating_hooks(&configuration, attrs, object)).await
            }
            None => Ok(()),
        }
    }

    /// Runs both phases for the body of a create that has a kind of its own, such as a Binding.
    pub(crate) async fn admit_body(
        &mut self,
        kind: &ApiResource,
        body: Value,
    ) -> Result<Value, Status> {
        self.run_for_body(Operation::Create, kind, body).await
    }

    async fn run_for_body(
        &mut self,
        operation: Operation,
        kind: &ApiResource,
        body: Value,
    ) -> Result<Value, Status> {
        let attrs = Attributes {
            subresource_kind: Some(kind),
            ..self.attributes(operation, None)
        };
        let mut body = Object::unmanaged(body);
        self.admit(&attrs, &mut body).await?;
        self.validate(&attrs, &body).await?;
        Ok(body.value)
    }

    /// Charges a write that changes its object to the quotas of the namespace. This is the last step.
    pub(crate) fn charge_quota(
        &mut self,
        attrs: &Attributes<'_>,
        object: &Value,
    ) -> Result<(), Status> {
        if !self.admission.is_enabled(Plugin::ResourceQuota) {
            return Ok(());
        }
        plugin::resourcequota::validate(self, attrs, object)
    }

    /// Adds what the plugins require to the transaction.
    pub(crate) fn finish_attempt(&mut self, txn: &mut Txn) {
        txn.compares.append(&mut self.txn.compares);
        txn.ops.append(&mut self.txn.ops);
    }

    /// Returns whether nothing that the plugins have read has changed in the local replica.
    pub(crate) fn is_attempt_current(&self) -> bool {
        self.admission.storage.holds(&self.txn)
    }

    /// Returns the UID for a new object.
    pub(crate) fn uid(&mut self) -> &str {
        self.uid
            .get_or_insert_with(|| uuid::Uuid::new_v4().to_string())
    }

    /// Returns `prefix` with a random suffix. It is that of the previous attempt, unless that `is_taken`.
    pub(crate) fn generate_name(
        &mut self,
        prefix: &str,
        is_taken: impl Fn(&str) -> bool,
    ) -> String {
        self.names
            .retain(|(base, name)| base != prefix || !is_taken(name));
        if let Some((_, name)) = self.names.iter().find(|(base, _)| base == prefix) {
            return name.clone();
        }
        let name = meta::generate_name(prefix);
        self.names.push((prefix.to_owned(), name.clone()));
        name
    }

    /// Returns the namespace of the request, or null if it does not exist. The write requires that it is unchanged.
    pub(super) fn namespace(&mut self) -> Result<Arc<Value>, Status> {
        if let Some(namespace) = &self.namespace {
            return Ok(namespace.clone());
        }
        let namespace = self.get(("", "namespaces"), "", &self.request.target.namespace)?;
        Ok(self.namespace.insert(Arc::new(namespace)).clone())
    }

    /// Returns a built-in object, or null if it does not exist. The write requires that it is unchanged.
    pub(super) fn get(
        &mut self,
        resource: (&str, &str),
        namespace: &str,
        name: &str,
    ) -> Result<Value, Status> {
        let storage = &self.admission.storage;
        let (key, object) = storage.get_builtin(&storage.snapshot(), resource, namespace, name)?;
        let revision = meta::field(&object, "resourceVersion").parse().unwrap_or(0);
        self.txn.compare_mod_revision_once(&key, revision);
        Ok(object)
    }

    /// Returns a node, or null. Nodes change too often for a write to depend on their revision.
    pub(super) fn node(&self, name: &str) -> Result<Value, Status> {
        let storage = &self.admission.storage;
        Ok(storage
            .get_builtin(&storage.snapshot(), ("", "nodes"), "", name)?
            .1)
    }

    /// Returns all objects of a built-in resource in a namespace.
    pub(super) fn list(
        &self,
        (group, plural): (&str, &str),
        namespace: &str,
    ) -> Result<Vec<Value>, Status> {
        let storage = &self.admission.storage;
        let resource = meta::builtin(group, "v1", plural);
        storage
            .list_decoded(&storage.snapshot(), resource, namespace)
            .collect()
    }

    /// Adds an annotation to the audit event, if there is an audit log.
    pub(super) fn annotate(&mut self, annotation: impl FnOnce() -> (String, String)) {
        if self.admission.auth_options.audit.is_some() {
            self.notes.annotations.push(annotation());
        }
    }

    fn run_mutators(&mut self, attrs: &Attributes<'_>, object: &mut Value) -> Result<(), Status> {
        for (plugin, admit) in &MUTATORS {
            if attrs.operation != Operation::Connect && self.admission.is_enabled(*plugin) {
                admit(self, attrs, object)?;
            }
        }
        Ok(())
    }

    /// Runs the mutating policies and webhooks. If one changes the object, the whole phase runs once more.
    async fn run_mutating_hooks(
        &mut self,
        configuration: &Configuration,
        attrs: &Attributes<'_>,
        object: &mut Object,
    ) -> Result<(), Status> {
        let (old, managed_fields) = configuration.with_managed_fields(attrs, object);
        let attrs = &Attributes {
            old: &old,
            ..*attrs
        };
        let value = &mut object.value;
        if let Some(managed_fields) = &managed_fields {
            meta::metadata_mut(value).insert("managedFields", managed_fields.clone());
        }
        let mut reinvocation = Reinvocation::default();
        loop {
            plugin::mutatingadmissionpolicy::admit(
                self,
                configuration,
                attrs,
                value,
                &mut reinvocation,
            )
            .await?;
            plugin::mutatingadmissionwebhook::admit(
                self,
                configuration,
                attrs,
                value,
                &mut reinvocation,
            )
            .await?;
            if !reinvocation.start_second_round() {
                break;
            }
            let before = value.clone();
            self.run_mutators(attrs, value)?;
            reinvocation.record_change(before != *value);
        }
        let result = meta::take_managed_fields(value);
        if result != managed_fields {
            self.replace_managed_fields(attrs, object, result.as_ref());
        }
        Ok(())
    }

    async fn run_validating_hooks(
        &mut self,
        configuration: &Configuration,
        attrs: &Attributes<'_>,
        object: &Object,
    ) -> Result<(), Status> {
        let (old, managed_fields) = configuration.with_managed_fields(attrs, object);
        let attrs = &Attributes {
            old: &old,
            ..*attrs
        };
        let whole = managed_fields.map(|managed_fields| {
            let mut whole = object.value.clone();
            meta::metadata_mut(&mut whole).insert("managedFields", managed_fields);
            whole
        });
        let value = whole.as_ref().unwrap_or(&object.value);
        plugin::validatingadmissionpolicy::validate(self, configuration, attrs, value).await?;
        plugin::validatingadmissionwebhook::validate(self, configuration, attrs, value).await
    }

    /// Returns the configuration if it has a policy or a webhook that may apply.
    fn hooks(
        &mut self,
        attrs: &Attributes<'_>,
        may_apply: fn(&Configuration, &Attributes<'_>) -> bool,
    ) -> Result<Option<Arc<Configuration>>, Status> {
        if !self
            .configuration
            .as_ref()
            .is_some_and(|configuration| may_apply(configuration, attrs))
        {
            return Ok(None);
        }
        // The transaction would not notice that one has been deleted.
        if !self.is_current {
            self.refresh()?;
        }
        Ok(self.configuration.clone())
    }

    fn refresh(&mut self) -> Result<(), Status> {
        if let Some(configuration) = &mut self.configuration {
            *configuration = self.admission.current_configuration()?;
        }
        self.is_current = true;
        Ok(())
    }
}

impl Drop for Chain<'_> {
    /// Reports the warnings and audit annotations of the last attempt, whether it succeeded or not.
    fn drop(&mut self) {
        self.request
            .recorder
            .record(std::mem::take(&mut self.notes));
    }
}
