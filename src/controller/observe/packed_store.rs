//! Stores the objects of other applications compactly, next to a reflector store.
//!
//! The watches receive many pods, StatefulSets and ConfigMaps that have nothing to do with Stellar. Such an object
//! matters only if its instance label matches a StellarNode's name or, for a ConfigMap, if its name matches a peer
//! list's. That can happen at any time, and peer discovery's very next *decision* (the planning step of a cycle) must
//! then see the object (rule R5). The cache therefore cannot discard the object and fetch it again later.
//!
//! Instead, the object is [packed](Packed) and filed under the name that would make it relevant. Until a decision
//! requests that name, the object is not unpacked, and changes to it do not trigger a decision.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kube::Resource;
use kube::core::ObjectMeta;
use kube::runtime::reflector::Store;
use kube::runtime::watcher::Event;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::packed::Packed;
use super::triggers::digest_of;
use crate::kubernetes::stored::version;

/// A hash of a namespace and a name. A collision is harmless: a decision receives an extra object, which it ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct NameDigest(u64);

impl NameDigest {
    /// Hashes `name` together with the namespace of `object`.
    pub(super) fn in_namespace_of(object: &impl Resource, name: &str) -> Self {
        Self(digest_of((&object.meta().namespace, name)))
    }
}

/// A hash that identifies an object. It includes the UID, which the API server chooses, so a tenant cannot cause a
/// collision.
type Id = u64;

/// The resource version of each object.
pub(super) type Versions = HashMap<Id, Option<u64>>;

pub(super) fn id_and_version(metadata: &ObjectMeta) -> (Id, Option<u64>) {
    let id = digest_of((&metadata.namespace, &metadata.name, &metadata.uid));
    (id, version(metadata))
}

/// Where a cache keeps an object.
#[derive(Debug)]
pub(crate) enum Placement {
    /// In the reflector store, where every decision sees the object.
    Store,
    /// In the packed store, where a decision sees the object only if it requests this name.
    Packed(NameDigest, Packed),
    /// Only the resource version is kept, so that a new leader can tell when the cache has caught up.
    VersionOnly,
    /// Nothing is kept.
    Nowhere,
}

impl Placement {
    /// Packs `object` for filing under `name`. An object without such a name can never be requested.
    pub(super) fn packed_under(name: Option<&String>, object: &(impl Resource + Serialize)) -> Self {
        let Some(name) = name else { return Self::VersionOnly };

        match Packed::new(object) {
            Ok(packed) => Self::Packed(NameDigest::in_namespace_of(object, name), packed),
            Err(_) => Self::Store,
        }
    }
}

/// The cache of one watch, whose objects are divided between a reflector store and a [`PackedStore`].
#[derive(Clone, Debug)]
pub(crate) struct SplitStore<K: Resource<DynamicType = ()> + 'static> {
    pub(super) store: Store<K>,
    packed: Arc<Mutex<PackedStore<K>>>,
}

impl<K: Resource<DynamicType = ()> + Clone> SplitStore<K> {
    pub(super) fn new(store: Store<K>) -> Self {
        let packed = PackedStore {
            current: Contents::new(),
            relisted: Contents::new(),
            requested_names: HashSet::new(),
        };
        Self {
            store,
            packed: Arc::new(Mutex::new(packed)),
        }
    }

    /// Locks the packed store.
    ///
    /// The watch also holds this lock while it updates the reflector store, so that a reader sees an object exactly
    /// once even if it is moving between the two.
    pub(super) fn lock(&self) -> MutexGuard<'_, PackedStore<K>> {
        self.packed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns all objects in the reflector store, and the packed objects that are filed under one of `names`.
    ///
    /// Until the next call, any change under those names triggers a decision.
    pub(super) fn read(&self, names: &HashSet<NameDigest>) -> Vec<Arc<K>>
    where
        K: DeserializeOwned,
    {
        let mut packed_store = self.lock();
        packed_store.requested_names.clone_from(names);

        let mut objects = self.store.state();
        for name in names {
            let entries = packed_store
                .current
                .entries
                .range_mut((*name, Id::MIN)..=(*name, Id::MAX));
            objects.extend(entries.filter_map(|(_, entry)| entry.unpack()));
        }
        objects
    }

    /// Returns the resource version of every watched object, wherever it is kept.
    pub(super) fn versions(&self) -> Versions {
        let packed_store = self.lock();

        let objects = self.store.state();
        let mut versions: Versions = objects.iter().map(|object| id_and_version(object.meta())).collect();
        versions.extend(
            packed_store
                .current
                .index
                .iter()
                .map(|(id, entry)| (*id, entry.version)),
        );
        versions
    }
}

/// The watched objects that are kept out of the reflector store.
#[derive(Debug)]
pub(super) struct PackedStore<K> {
    current: Contents<K>,
    /// The objects received so far while the watch lists everything again. They replace `current` when the list ends.
    relisted: Contents<K>,
    /// The names that the latest decision requested.
    requested_names: HashSet<NameDigest>,
}

/// The result of applying a watch event to a [`PackedStore`].
pub(super) struct RoutedEvent<K> {
    /// The event to pass on to the reflector store.
    ///
    /// For an object that does not belong in that store, an `Apply` becomes a `Delete`, which removes any earlier
    /// version. An `InitApply` becomes `None`, because a new list replaces the store's contents anyway.
    pub(super) store_event: Option<Event<K>>,
    /// Whether a packed object changed under a name that the latest decision requested.
    pub(super) changed_requested_object: bool,
}

impl<K: Resource> PackedStore<K> {
    /// Applies a watch event to the packed store, and returns what remains to be done for the reflector store.
    pub(super) fn route_event(&mut self, event: Event<K>, placement_of: fn(&K) -> Placement) -> RoutedEvent<K> {
        let was_filed_under = match &event {
            Event::Apply(object) | Event::Delete(object) => self.current.remove(object.meta()),
            Event::Init | Event::InitApply(_) | Event::InitDone => None,
        };

        let mut now_filed_under = None;
        let store_event = match event {
            Event::Apply(object) => match placement_of(&object) {
                Placement::Store => Some(Event::Apply(object)),
                placement => {
                    now_filed_under = self.current.insert(object.meta(), placement);
                    // The previous version of the object may be in the reflector store.
                    Some(Event::Delete(object))
                }
            },
            Event::InitApply(object) => match placement_of(&object) {
                Placement::Store => Some(Event::InitApply(object)),
                placement => {
                    self.relisted.insert(object.meta(), placement);
                    None
                }
            },
            Event::Init => {
                self.relisted = Contents::new();
                Some(event)
            }
            Event::InitDone => {
                self.current = std::mem::replace(&mut self.relisted, Contents::new());
                Some(event)
            }
            Event::Delete(_) => Some(event),
        };

        RoutedEvent {
            store_event,
            changed_requested_object: self.is_requested(was_filed_under) || self.is_requested(now_filed_under),
        }
    }

    fn is_requested(&self, name: Option<NameDigest>) -> bool {
        name.is_some_and(|name| self.requested_names.contains(&name))
    }
}

#[derive(Debug)]
struct Contents<K> {
    index: HashMap<Id, IndexEntry>,
    /// The packed objects, ordered so that those under the same name are adjacent.
    entries: BTreeMap<(NameDigest, Id), Entry<K>>,
    /// One shared copy of each *skeleton*: a packed object's JSON text without its string values and integers.
    skeletons: HashSet<Arc<[u8]>>,
}

#[derive(Debug)]
struct IndexEntry {
    version: Option<u64>,
    /// The name under which the object is filed, or `None` if only its version is kept.
    name: Option<NameDigest>,
}

impl<K> Contents<K> {
    fn new() -> Self {
        Self {
            index: HashMap::new(),
            entries: BTreeMap::new(),
            skeletons: HashSet::new(),
        }
    }

    /// Adds an object and returns the name under which it is filed.
    fn insert(&mut self, metadata: &ObjectMeta, placement: Placement) -> Option<NameDigest> {
        let (id, version) = id_and_version(metadata);
        let (name, mut packed) = match placement {
            Placement::Packed(name, packed) => (name, packed),
            Placement::VersionOnly => {
                self.index.insert(id, IndexEntry { version, name: None });
                return None;
            }
            Placement::Store | Placement::Nowhere => return None,
        };

        if let Some(shared) = self.skeletons.get(&packed.skeleton) {
            packed.skeleton = Arc::clone(shared);
        } else {
            self.skeletons.insert(Arc::clone(&packed.skeleton));
        }

        self.index.insert(
            id,
            IndexEntry {
                version,
                name: Some(name),
            },
        );
        self.entries.insert((name, id), Entry { packed, unpacked: None });
        Some(name)
    }

    /// Removes an object and returns the name under which it was filed.
    fn remove(&mut self, metadata: &ObjectMeta) -> Option<NameDigest> {
        let (id, _) = id_and_version(metadata);
        let name = self.index.remove(&id)?.name?;
        let skeleton = self.entries.remove(&(name, id))?.packed.skeleton;

        // The skeleton is unused if the only references are this local variable and `self.skeletons`.
        if Arc::strong_count(&skeleton) == 2 {
            self.skeletons.remove(&skeleton);
        }

        Some(name)
    }
}

#[derive(Debug)]
struct Entry<K> {
    packed: Packed,
    /// The object, once it has been requested. The `Arc` is reused, because snapshots detect changes by its address.
    unpacked: Option<Arc<K>>,
}

impl<K: DeserializeOwned> Entry<K> {
    fn unpack(&mut self) -> Option<Arc<K>> {
        if self.unpacked.is_none() {
            match self.packed.unpack() {
                Ok(object) => self.unpacked = Some(Arc::new(object)),
                Err(error) => tracing::error!(%error, "failed to decode a cached object; ignoring the object"),
            }
        }
        self.unpacked.clone()
    }
}

#[cfg(test)]
#[path = "packed_store_tests.rs"]
mod tests;
