//! The set of served resources: the built-in ones, and those that CRDs define.
//!
//! A resource set is immutable. When a CRD changes, each member builds a new one, which later requests use. Members
//! learn of a CRD at different times. A member therefore catches up with the leader before it reports that a resource
//! does not exist, and a write succeeds only if the CRD that validated the object is still current.

pub(crate) mod documents;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_machinery::aggregation::RemoteApi;
use holdfast_machinery::budget::Lazy;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::{ApiResource, Scheme};
use tokio::sync::watch;

use self::documents::Documents;
use crate::meta;
use crate::storage::client::StorageClient;
use crate::storage::codec;
use crate::storage::keys::ResourceIndex;
use crate::storage::reflector::{Delta, DeltaItem, Reflector};

/// The key prefix of CRDs.
const CRD_PREFIX: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/";

/// The served resources at one revision.
pub struct ResourceSet {
    pub(crate) scheme: Arc<Scheme>,
    pub(crate) documents: Documents,
    /// Maps storage keys to resources, including those of CRDs that serve no version.
    pub keys: ResourceIndex,
    /// All CRDs, without their versions.
    pub(crate) crds: Vec<Arc<Value>>,
    /// The APIs of extension API servers, in the order of discovery.
    pub(crate) remote: Arc<[Arc<RemoteApi>]>,
    /// Those of their resources that can be garbage collected, each in its preferred version.
    pub(crate) remote_resources: Vec<Arc<ApiResource>>,
}

impl ResourceSet {
    /// Returns another resource set, which shares the built-in documents.
    fn with(
        &self,
        scheme: Arc<Scheme>,
        keys: ResourceIndex,
        crds: Vec<Arc<Value>>,
        remote: Arc<[Arc<RemoteApi>]>,
    ) -> Arc<Self> {
        let mut remote_resources: Vec<Arc<ApiResource>> = Vec::new();
        for resource in remote.iter().flat_map(|api| api.collectable_resources()) {
            if remote_resources
                .iter()
                .all(|other| other.prefix != resource.prefix)
            {
                remote_resources.push(Arc::new(resource));
            }
        }
        Arc::new(Self {
            keys,
            documents: self.documents.with(scheme.clone(), remote.clone()),
            scheme,
            crds,
            remote,
            remote_resources,
        })
    }
}

/// Holds the current resource set.
pub(crate) struct ResourceSetCache {
    /// Lazy, because a node that serves only etcd clients never needs it, and should not load the schemas.
    current: Lazy<watch::Sender<Arc<ResourceSet>>>,
    reflector: Reflector,
}

impl ResourceSetCache {
    pub(crate) fn new() -> Self {
        let builtin = || {
            let scheme = Arc::new(Scheme::builtin().clone());
            watch::Sender::new(Arc::new(ResourceSet {
                keys: ResourceIndex::new(scheme.all()),
                documents: Documents::new(scheme.clone()),
                scheme,
                crds: Vec::new(),
                remote: Arc::default(),
                remote_resources: Vec::new(),
            }))
        };
        Self {
            current: Lazy::new(builtin),
            reflector: Reflector::new(CRD_PREFIX),
        }
    }

    /// Returns this member's resource set, which may be slightly stale.
    pub(crate) fn current(&self) -> Arc<ResourceSet> {
        self.current.borrow().clone()
    }

    /// Returns the current resource set, and a revision up to which it includes all CRDs.
    pub(crate) fn current_with_revision(&self) -> (Arc<ResourceSet>, i64) {
        // The resource set is replaced before the revision advances, so the revision must be read first.
        let revision = self.reflector.synced_revision();
        (self.current(), revision)
    }

    /// Returns a channel that receives each new resource set.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<ResourceSet>> {
        self.current.subscribe()
    }

    /// Returns a resource set that includes every CRD write that was acknowledged before the call.
    pub(crate) async fn latest(&self, storage: &StorageClient) -> Result<Arc<ResourceSet>, Status> {
        storage.read_barrier().await?;
        self.reflector
            .wait_for_revision(storage.snapshot().revision)
            .await?;
        Ok(self.current())
    }

    /// Keeps the resource set up to date. Never returns.
    pub(crate) async fn run(&self, storage: &StorageClient) {
        debug_assert_eq!(meta::crds().key("", ""), CRD_PREFIX);
        let mut index = CrdIndex::default();
        let apply = |delta: Delta<'_>| {
            if delta.is_relist {
                index = CrdIndex::default();
            }
            for item in &delta.items {
                index.apply(item)?;
            }
            self.publish(&index);
            Ok(())
        };
        self.reflector.run(storage, apply).await;
    }

    fn publish(&self, index: &CrdIndex) {
        let custom_resources = index
            .0
            .values()
            .flat_map(|item| item.resources.iter().cloned());
        let scheme = Arc::new(Scheme::builtin().with_custom_resources(custom_resources));
        let unserved = index.0.values().flat_map(|item| &item.unserved);
        let keys = ResourceIndex::new(scheme.all().iter().chain(unserved));
        let crds = index.0.values().map(|item| item.names.clone()).collect();
        let current = self.current();
        self.current
            .send_replace(current.with(scheme, keys, crds, current.remote.clone()));
    }

    /// Replaces the APIs of extension API servers. Must be called from the task that calls [`Self::run`].
    pub(crate) fn set_remote(&self, remote: Vec<Arc<RemoteApi>>) {
        let current = self.current();
        if *current.remote != *remote {
            self.current.send_replace(current.with(
                current.scheme.clone(),
                current.keys.clone(),
                current.crds.clone(),
                remote.into(),
            ));
        }
    }
}

/// All CRDs, by key.
#[derive(Default)]
struct CrdIndex(BTreeMap<Vec<u8>, CrdEntry>);

struct CrdEntry {
    resources: Vec<Arc<ApiResource>>,
    /// The storage version, if no version is served.
    unserved: Option<Arc<ApiResource>>,
    /// The CRD without its versions, which are most of it.
    names: Arc<Value>,
}

impl CrdIndex {
    fn apply(&mut self, item: &DeltaItem<'_>) -> Result<(), Status> {
        let DeltaItem {
            key,
            value: Some(value),
            revision,
        } = *item
        else {
            self.0.remove(item.key);
            return Ok(());
        };
        let (mut crd, resources, unserved) = codec::decode_crd(value, revision)?;
        let resources = resources.into_iter().map(Arc::new).collect();
        if let Some(spec) = crd["spec"].as_object_mut() {
            spec.remove("versions");
        }
        let names = Arc::new(crd);
        self.0.insert(
            key.to_vec(),
            CrdEntry {
                resources,
                unserved: unserved.map(Arc::new),
                names,
            },
        );
        Ok(())
    }
}
