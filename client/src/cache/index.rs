//! Secondary indexes of a cache.

use std::borrow::Borrow;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Cache, Indexer, View};
use crate::json::Entry;

/// Finds the objects of a [`Cache`] by something other than their name. See [`Cache::index`].
pub struct Index<T, K> {
    shared: Arc<Shared<T, K>>,
    cache: Cache<T>,
}

type KeyFn<T, K> = dyn Fn(&T) -> Vec<K> + Send + Sync;

struct Shared<T, K> {
    keys_of: Box<KeyFn<T, K>>,
    maps: Mutex<Maps<T, K>>,
}

struct Maps<T, K> {
    objects: HashMap<K, BTreeMap<String, Arc<Entry<T>>>>,
    keys: HashMap<String, Vec<K>>,
}

impl<T: Send + Sync + 'static> Cache<T> {
    /// Indexes the objects by the keys that `keys_of` returns for them, until the index is dropped.
    ///
    /// The index has a change before [`changes`](Cache::changes) reports it, and before [`at`](Cache::at) returns its
    /// revision. Values that cannot be deserialized are not indexed.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// #[derive(serde::Deserialize)]
    /// struct Pod {
    ///     node: Option<String>,
    /// }
    ///
    /// let pods = client.cache::<Pod>("pods/").await?;
    /// let by_node = pods.index(|pod| pod.node.clone());
    /// println!("{:?} run on n1", by_node.names("n1"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn index<K, I>(&self, keys_of: impl Fn(&T) -> I + Send + Sync + 'static) -> Index<T, K>
    where
        K: Clone + Eq + Hash + Send + 'static,
        I: IntoIterator<Item = K>,
    {
        let shared = Arc::new(Shared {
            keys_of: Box::new(move |value| keys_of(value).into_iter().collect()),
            maps: Mutex::new(Maps {
                objects: HashMap::new(),
                keys: HashMap::new(),
            }),
        });
        self.add_indexer(shared.clone());
        Index {
            shared,
            cache: self.clone(),
        }
    }
}

impl<T, K: Eq + Hash> Index<T, K> {
    /// Returns the objects that have this key, by name.
    pub fn get<Q>(&self, key: &Q) -> BTreeMap<String, Arc<Entry<T>>>
    where
        K: Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        let maps = self.shared.maps();
        maps.objects.get(key).cloned().unwrap_or_default()
    }

    /// Returns the sorted names of the objects that have this key.
    pub fn names<Q>(&self, key: &Q) -> Vec<String>
    where
        K: Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        self.get(key).into_keys().collect()
    }
}

impl<T, K> Shared<T, K> {
    fn maps(&self) -> MutexGuard<'_, Maps<T, K>> {
        self.maps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Send + Sync, K: Clone + Eq + Hash + Send> Indexer<T> for Shared<T, K> {
    fn update(&self, view: &View<T>, names: &[String]) {
        let mut maps = self.maps();
        for name in names {
            for key in maps.keys.remove(name).unwrap_or_default() {
                if let Some(objects) = maps.objects.get_mut(&key) {
                    objects.remove(name);
                    if objects.is_empty() {
                        maps.objects.remove(&key);
                    }
                }
            }
            let Ok(Some(entry)) = view.get(name) else {
                continue;
            };
            // A panic would otherwise stop the watch of the whole cache.
            let Ok(keys) = catch_unwind(AssertUnwindSafe(|| (self.keys_of)(&entry))) else {
                tracing::error!("{name} is not indexed: the index function panicked");
                continue;
            };
            for key in &keys {
                let objects = maps.objects.entry(key.clone()).or_default();
                objects.insert(name.clone(), entry.clone());
            }
            maps.keys.insert(name.clone(), keys);
        }
    }
}

impl<T, K> Clone for Index<T, K> {
    fn clone(&self) -> Index<T, K> {
        Index {
            shared: self.shared.clone(),
            cache: self.cache.clone(),
        }
    }
}

impl<T, K> fmt::Debug for Index<T, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Index")
            .field("cache", &self.cache)
            .finish_non_exhaustive()
    }
}
