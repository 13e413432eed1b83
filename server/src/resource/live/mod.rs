//! What this member serves at the moment: the kinds that ship with the binary, and those that definitions bring. `rights` has
//! the roles and bindings, and `follower` keeps both in step with the store.
//!
//! A catalogue never changes: when a definition does, each member makes a new one, which later requests use. Members hear
//! of a definition at different times. So a member asks how far the store is before it says that there is no such kind,
//! and a write only succeeds if the definition is still the one that the object was checked by.

pub(crate) mod documents;
mod follower;
mod rights;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use holdfast_machinery::apiextensions;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::{Kind, Kinds};
use tokio::sync::watch;

use self::follower::{Follower, Item, News};
pub(crate) use self::rights::LiveRights;
use crate::resource::face::Keys;
use crate::resource::live::documents::Documents;
use crate::resource::objects::{Registry, stored};

/// Where the definitions of custom kinds are.
const DEFINITIONS: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/";

/// Everything that is served, as of a revision.
pub(crate) struct Catalogue {
    pub(crate) kinds: Arc<Kinds>,
    pub(crate) documents: Documents,
    pub(crate) keys: Keys,
    /// All definitions of custom kinds, without their versions.
    pub(crate) definitions: Vec<Arc<Value>>,
}

/// The catalogue of now.
pub(crate) struct Live {
    /// A node that is only a store never needs it, and does not read the schemas.
    now: LazyLock<watch::Sender<Arc<Catalogue>>>,
    follower: Follower,
}

impl Live {
    pub(crate) fn new() -> Self {
        let builtin = || {
            let kinds = Arc::new(Kinds::builtin().clone());
            watch::Sender::new(Arc::new(Catalogue {
                keys: Keys::new(&kinds),
                documents: Documents::new(kinds.clone()),
                kinds,
                definitions: Vec::new(),
            }))
        };
        Self {
            now: LazyLock::new(builtin),
            follower: Follower::new(DEFINITIONS),
        }
    }

    /// As this member knows it, which may be a moment old.
    pub(crate) fn now(&self) -> Arc<Catalogue> {
        self.now.borrow().clone()
    }

    /// The same, with a revision up to which it has all definitions.
    pub(crate) fn as_of(&self) -> (Arc<Catalogue>, i64) {
        // The catalogue is swapped first. So the revision must be read first.
        let revision = self.follower.reached();
        (self.now(), revision)
    }

    /// Tells when there is another catalogue.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.now.subscribe()
    }

    /// With all definitions that were acknowledged before.
    pub(crate) async fn newest(&self, registry: &Registry) -> Result<Arc<Catalogue>, Status> {
        registry.barrier().await?;
        self.follower
            .reach(registry.reader().view().revision)
            .await?;
        Ok(self.now())
    }

    /// Keeps the catalogue up to date for as long as the node runs.
    pub(crate) async fn follow(&self, registry: &Registry, definitions: &Kind) {
        debug_assert_eq!(definitions.key("", ""), DEFINITIONS);
        let mut defined = Defined::default();
        let hear = |news: News<'_>| {
            if news.is_all {
                defined = Defined::default();
            }
            for item in &news.items {
                defined.hear(item, definitions)?;
            }
            self.swap(&defined);
            Ok(())
        };
        self.follower.follow(registry, hear).await;
    }

    fn swap(&self, defined: &Defined) {
        let custom = defined.0.values().flat_map(|one| one.kinds.iter().cloned());
        let kinds = Arc::new(Kinds::builtin().with(custom));
        let new = Catalogue {
            keys: Keys::new(&kinds),
            documents: self.now().documents.with(kinds.clone()),
            kinds,
            definitions: defined.0.values().map(|one| one.names.clone()).collect(),
        };
        self.now.send_replace(Arc::new(new));
    }
}

/// All definitions, by their keys.
#[derive(Default)]
struct Defined(BTreeMap<Vec<u8>, Definition>);

struct Definition {
    kinds: Vec<Arc<Kind>>,
    /// Without the versions, which are most of it.
    names: Arc<Value>,
}

impl Defined {
    fn hear(&mut self, item: &Item<'_>, definitions: &Kind) -> Result<(), Status> {
        let Item {
            key,
            value: Some(value),
            revision,
        } = *item
        else {
            self.0.remove(item.key);
            return Ok(());
        };
        let (rest, schemas) = apiextensions::without_schemas(value);
        let mut definition = stored::parse(&rest, revision, definitions)?;
        let kinds = apiextensions::kinds(&definition, &schemas, revision).into_iter();
        let kinds = kinds.map(Arc::new).collect();
        if let Some(spec) = definition["spec"].as_object_mut() {
            spec.remove("versions");
        }
        let names = Arc::new(definition);
        self.0.insert(key.to_vec(), Definition { kinds, names });
        Ok(())
    }
}
