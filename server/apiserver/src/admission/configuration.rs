//! The stored webhook configurations, policies and bindings, compiled.
//!
//! Each member caches them, and no background task updates that cache. Instead, the transaction of every write compares
//! their key ranges with the revision of the cache. If it fails, the write refreshes the cache and is retried. A policy
//! or a webhook is therefore in force on every member from the revision that wrote it.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::admission::policy::{Binding, Policy};
use holdfast_machinery::admission::webhook::Webhook;
use holdfast_machinery::admission::{Attributes, GROUP, Operation};
use holdfast_machinery::budget;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::Scheme;
use parking_lot::{Mutex, RwLock};

use super::Admission;
use super::chain::attributes;
use crate::flowcontrol::Bulkhead;
use crate::options::AdmissionPlugin;
use crate::request::Request;
use crate::storage::codec::Object;
use crate::storage::{Compare, RangeRequest, Snapshot, Txn};
use crate::{meta, webhook};

/// The keys of the three mutating and of the three validating resources.
const KEY_RANGES: [Range<&str>; 2] = [
    "/registry/mutatingadmissionpolicies/".."/registry/mutatingwebhookconfigurations0",
    "/registry/validatingadmissionpolicies/".."/registry/validatingwebhookconfigurations0",
];

/// The maximum number of bulkheads. Idle ones are dropped when there are more.
const MAX_BULKHEADS: usize = 256;

/// A webhook with its client.
pub(super) struct WebhookEntry {
    pub(super) webhook: Webhook,
    pub(super) client: Arc<webhook::Webhook>,
}

/// A stored object with its key and its mod revision.
pub(super) struct Stored<T> {
    pub(super) key: String,
    pub(super) revision: i64,
    pub(super) value: T,
}

/// A policy that has bindings.
pub(super) struct BoundPolicy {
    pub(super) policy: Arc<Stored<Policy>>,
    pub(super) bindings: Vec<Arc<Stored<Binding>>>,
}

/// The policies and webhooks of one phase, in the order of their names.
#[derive(Default)]
pub(super) struct Phase {
    pub(super) policies: Vec<BoundPolicy>,
    pub(super) webhooks: Vec<Arc<WebhookEntry>>,
}

#[derive(Clone)]
enum Compiled {
    Webhooks(Vec<Arc<WebhookEntry>>),
    Policy(Arc<Stored<Policy>>),
    Binding(Arc<Stored<Binding>>),
    /// Its plugin is disabled, or it is a custom resource whose keys are in the range.
    Unused,
}

/// The configuration at one revision.
#[derive(Default)]
pub(super) struct Configuration {
    revision: i64,
    /// The mod revision and the compiled form of every key in each of [`KEY_RANGES`].
    objects: [BTreeMap<Bytes, (i64, Compiled)>; 2],
    pub(super) mutating: Phase,
    pub(super) validating: Phase,
    /// By the indices of the webhooks that a request may call.
    bulkheads: Mutex<HashMap<Vec<usize>, Arc<Bulkhead>>>,
}

#[derive(Default)]
pub(super) struct ConfigurationCache {
    current: RwLock<Arc<Configuration>>,
    /// Held while a new configuration is built.
    building: Mutex<()>,
}

impl ConfigurationCache {
    /// Returns the configuration that was last built. It may be stale.
    pub(super) fn cached(&self) -> Arc<Configuration> {
        self.current.read().clone()
    }
}

impl Admission {
    /// Returns the configuration in the local replica.
    pub(super) fn current_configuration(&self) -> Result<Arc<Configuration>, Status> {
        let cached = self.configurations.cached();
        if self.is_current(&cached, &self.storage.snapshot())? {
            return Ok(cached);
        }
        budget::exempt(|| self.build_configuration())
    }

    fn build_configuration(&self) -> Result<Arc<Configuration>, Status> {
        let _building = self.configurations.building.lock();
        let (cached, snapshot) = (self.configurations.cached(), self.storage.snapshot());
        if self.is_current(&cached, &snapshot)? {
            return Ok(cached);
        }
        let mut objects = [BTreeMap::new(), BTreeMap::new()];
        for ((keys, known), objects) in KEY_RANGES.iter().zip(&cached.objects).zip(&mut objects) {
            for record in self.storage.range(&snapshot, &list_keys(keys))?.records {
                let compiled = match known.get(&record.key) {
                    Some((revision, compiled)) if *revision == record.mod_revision => {
                        compiled.clone()
                    }
                    _ => self.compile(
                        &snapshot,
                        &String::from_utf8_lossy(&record.key),
                        record.mod_revision,
                    )?,
                };
                objects.insert(record.key, (record.mod_revision, compiled));
            }
        }
        let configuration = Arc::new(Configuration {
            revision: snapshot.revision,
            mutating: Phase::new(&objects[0]),
            validating: Phase::new(&objects[1]),
            objects,
            bulkheads: Mutex::default(),
        });
        *self.configurations.current.write() = configuration.clone();
        Ok(configuration)
    }

    fn is_current(
        &self,
        configuration: &Configuration,
        snapshot: &Snapshot,
    ) -> Result<bool, Status> {
        for (keys, known) in KEY_RANGES.iter().zip(&configuration.objects) {
            // Any new or changed key has a newer revision, so the revisions identify the state.
            let revisions = self.storage.range(snapshot, &list_keys(keys))?.records;
            if !revisions
                .map(|record| record.mod_revision)
                .eq(known.values().map(|(revision, _)| *revision))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn compile(&self, snapshot: &Snapshot, key: &str, revision: i64) -> Result<Compiled, Status> {
        let plural = key.split('/').nth(2).unwrap_or_default();
        let Some(resource) = Scheme::builtin().find_resource(GROUP, "v1", plural) else {
            return Ok(Compiled::Unused);
        };
        let is_mutating = plural.starts_with("mutating");
        let plugin = match (is_mutating, plural.ends_with("configurations")) {
            (true, true) => AdmissionPlugin::MutatingAdmissionWebhook,
            (false, true) => AdmissionPlugin::ValidatingAdmissionWebhook,
            (true, false) => AdmissionPlugin::MutatingAdmissionPolicy,
            (false, false) => AdmissionPlugin::ValidatingAdmissionPolicy,
        };
        let Some(stored) = self
            .storage
            .get_at(snapshot, key)?
            .filter(|_| self.is_enabled(plugin))
        else {
            return Ok(Compiled::Unused);
        };
        // Skipping it would switch a policy off.
        let object = stored.decode_object(resource).map_err(|error| {
            Status::internal_error(&format!(
                "{key} is corrupt; delete it with etcdctl: {}",
                error.message
            ))
        })?;
        let (key, object) = (key.to_owned(), &object.value);
        Ok(if plural.ends_with("configurations") {
            let entry = |webhook: Webhook| WebhookEntry {
                client: self.storage.webhooks.get(&webhook.client_config),
                webhook,
            };
            Compiled::Webhooks(
                Webhook::parse_all(object, is_mutating)
                    .into_iter()
                    .map(entry)
                    .map(Arc::new)
                    .collect(),
            )
        } else if plural.ends_with("bindings") {
            let value = Binding::parse(object);
            Compiled::Binding(Arc::new(Stored {
                key,
                revision,
                value,
            }))
        } else {
            let value = Policy::compile(object, true);
            Compiled::Policy(Arc::new(Stored {
                key,
                revision,
                value,
            }))
        })
    }

    /// Returns the bulkhead for a write that may call webhooks. Writes that call the same ones share it.
    pub(crate) fn bulkhead(&self, request: &Request) -> Option<Arc<Bulkhead>> {
        let operations: &[_] = match request.verb {
            "create" => &[Operation::Create],
            "update" | "patch" => &[Operation::Update, Operation::Create],
            "delete" | "deletecollection" => &[Operation::Delete],
            _ => return None,
        };
        let configuration = self.configurations.cached();
        let phases = [&configuration.mutating, &configuration.validating];
        let attrs = attributes(request, operations[0], None);
        let webhooks = phases
            .into_iter()
            .flat_map(|phase| phase.webhooks_for(&attrs));
        let (mut namespace, mut indices) = (None, Vec::new());
        for (index, entry) in webhooks.enumerate() {
            let matcher = &entry.webhook.matcher;
            let matches = |&operation| {
                let (attrs, resource_set) = (
                    Attributes { operation, ..attrs },
                    self.resource_sets.current(),
                );
                matcher
                    .match_rules(&attrs, "", &resource_set.scheme)
                    .is_some()
            };
            if !matcher.may_match(attrs.resource, attrs.subresource)
                || !operations.iter().any(matches)
            {
                continue;
            }
            if let Some(selector) = matcher
                .namespace_selector()
                .filter(|_| attrs.resource.namespaced)
            {
                let namespace = namespace.get_or_insert_with(|| {
                    let found = self.storage.get_builtin(
                        &self.storage.snapshot(),
                        ("", "namespaces"),
                        "",
                        attrs.namespace,
                    );
                    found.unwrap_or_default().1
                });
                if !selector.matches(namespace) {
                    continue;
                }
            }
            indices.push(index);
        }
        if indices.is_empty() {
            return None;
        }
        let mut bulkheads = configuration.bulkheads.lock();
        if bulkheads.len() >= MAX_BULKHEADS {
            bulkheads.retain(|_, bulkhead| Arc::strong_count(bulkhead) > 1);
        }
        Some(bulkheads.entry(indices).or_default().clone())
    }
}

fn list_keys(keys: &Range<&'static str>) -> RangeRequest {
    RangeRequest {
        key: keys.start.into(),
        range_end: keys.end.into(),
        keys_only: true,
        ..RangeRequest::default()
    }
}

impl Phase {
    fn new(objects: &BTreeMap<Bytes, (i64, Compiled)>) -> Self {
        let mut phase = Self::default();
        let mut bindings: HashMap<&str, Vec<_>> = HashMap::new();
        for (_, compiled) in objects.values() {
            if let Compiled::Binding(binding) = compiled {
                bindings
                    .entry(&binding.value.policy)
                    .or_default()
                    .push(binding.clone());
            }
        }
        for (_, compiled) in objects.values() {
            match compiled {
                Compiled::Webhooks(webhooks) => phase.webhooks.extend(webhooks.iter().cloned()),
                Compiled::Policy(policy) => {
                    let bindings = bindings.remove(policy.value.name.as_str());
                    let policy = policy.clone();
                    phase
                        .policies
                        .extend(bindings.map(|bindings| BoundPolicy { policy, bindings }));
                }
                Compiled::Binding(_) | Compiled::Unused => {}
            }
        }
        phase
    }

    /// Returns the webhooks, unless the resource is exempt. No webhook can block its own removal.
    pub(super) fn webhooks_for(&self, attrs: &Attributes<'_>) -> &[Arc<WebhookEntry>] {
        let is_exempt = attrs.resource.group == GROUP
            || !attrs.resource.is_stored() && attrs.resource.plural != "bindings";
        if is_exempt { &[] } else { &self.webhooks }
    }

    /// Returns the policies that may match. Policies and bindings themselves are exempt.
    pub(super) fn policies_for(
        &self,
        attrs: &Attributes<'_>,
    ) -> impl Iterator<Item = &BoundPolicy> {
        let (resource, subresource) = (attrs.resource, attrs.subresource);
        self.policies.iter().filter(move |bound| {
            bound.policy.value.matcher.may_match(resource, subresource)
                && !(resource.group == GROUP && resource.kind.contains("AdmissionPolicy"))
        })
    }

    fn may_call_webhook(&self, attrs: &Attributes<'_>) -> bool {
        !self.webhooks.is_empty()
            && (self.webhooks_for(attrs).iter()).any(|entry| {
                entry
                    .webhook
                    .matcher
                    .may_match(attrs.resource, attrs.subresource)
            })
    }

    fn may_apply(&self, attrs: &Attributes<'_>) -> bool {
        self.may_call_webhook(attrs) || self.policies_for(attrs).next().is_some()
    }
}

impl Configuration {
    pub(super) fn may_mutate(&self, attrs: &Attributes<'_>) -> bool {
        self.mutating.may_apply(attrs)
    }

    pub(super) fn may_validate(&self, attrs: &Attributes<'_>) -> bool {
        self.validating.may_apply(attrs)
    }

    /// Makes a transaction fail if a policy, a binding or a webhook configuration is newer than this configuration.
    pub(super) fn add_compares(&self, txn: &mut Txn) {
        let compare = |keys: Range<&'static str>| {
            Compare::UnmodifiedSince(keys.start.into()..keys.end.into(), self.revision)
        };
        txn.compares.extend(KEY_RANGES.map(compare));
    }

    /// Returns the old object with its `managedFields`, and those of the new object. Decoding them is expensive, so they
    /// are omitted if nothing can read them.
    pub(super) fn with_managed_fields<'a>(
        &self,
        attrs: &Attributes<'a>,
        object: &Object,
    ) -> (Cow<'a, Value>, Option<Value>) {
        let is_read = [&self.mutating, &self.validating].iter().any(|phase| {
            phase.may_call_webhook(attrs)
                || phase
                    .policies_for(attrs)
                    .any(|bound| bound.policy.value.reads_managed_fields)
        });
        let decode = |json: &str| {
            is_read
                .then(|| serde_json::from_str::<Value>(json).ok())
                .flatten()
        };
        let mut old = Cow::Borrowed(attrs.old);
        if let Some(managed_fields) = decode(attrs.old_managed_fields) {
            meta::metadata_mut(old.to_mut()).insert("managedFields", managed_fields);
        }
        (old, decode(&object.managed_fields))
    }
}
