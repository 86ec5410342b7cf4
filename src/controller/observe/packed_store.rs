//! The part of a cache that holds other people's objects.
//!
//! Such an object matters only once a StellarNode or a list takes its name. The very next decision must then see it (rule
//! R5), so a cache cannot drop it and read it again later. The shelf keeps it packed under that name. Until a decision
//! asks for the name, no decision visits the object, and its changes start none.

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

/// The digest of a name in a namespace. A collision only shows a decision an object that it ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct NameDigest(u64);

impl NameDigest {
    /// A name in the namespace of this object.
    pub(super) fn in_namespace_of(object: &impl Resource, name: &str) -> Self {
        Self(digest_of((&object.meta().namespace, name)))
    }
}

/// The digest that identifies an object. The API server chooses the uid, so a tenant cannot cause a collision.
type Id = u64;

/// The resource version of each object.
pub(super) type Versions = HashMap<Id, Option<u64>>;

pub(super) fn id_and_version(metadata: &ObjectMeta) -> (Id, Option<u64>) {
    (
        digest_of((&metadata.namespace, &metadata.name, &metadata.uid)),
        version(metadata),
    )
}

/// Where a cache keeps an object.
#[derive(Debug)]
pub(crate) enum Placement {
    /// Each decision reads it.
    Store,
    /// A decision reads it if it asks for this name.
    Packed(NameDigest, Packed),
    /// No decision reads it. Only its version stays.
    VersionOnly,
}

impl Placement {
    pub(super) fn packed_under(name: Option<&String>, object: &(impl Resource + Serialize)) -> Self {
        let Some(name) = name else { return Self::VersionOnly };
        Packed::new(object).map_or(Self::Store, |packed| {
            Self::Packed(NameDigest::in_namespace_of(object, name), packed)
        })
    }
}

/// A cache: the store of a watch, and its shelf.
#[derive(Clone, Debug)]
pub(crate) struct SplitStore<K: Resource<DynamicType = ()> + 'static> {
    pub(super) store: Store<K>,
    packed: Arc<Mutex<PackedStore<K>>>,
}

impl<K: Resource<DynamicType = ()> + Clone> SplitStore<K> {
    pub(super) fn new(store: Store<K>) -> Self {
        let shelf = PackedStore {
            present: Contents::new(),
            listed: Contents::new(),
            requested_names: HashSet::new(),
        };
        Self {
            store,
            packed: Arc::new(Mutex::new(shelf)),
        }
    }

    /// The watch also holds this lock while it writes the store, so a reader finds a moving object exactly once.
    pub(super) fn lock(&self) -> MutexGuard<'_, PackedStore<K>> {
        self.packed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The objects in the store, and those under these names. From now on, a change under these names is news.
    pub(super) fn read(&self, names: &HashSet<NameDigest>) -> Vec<Arc<K>>
    where
        K: DeserializeOwned,
    {
        let mut shelf = self.lock();
        shelf.requested_names.clone_from(names);
        let mut objects = self.store.state();
        for name in names {
            let entries = shelf.present.entries.range_mut((*name, Id::MIN)..=(*name, Id::MAX));
            objects.extend(entries.filter_map(|(_, entry)| entry.object()));
        }
        objects
    }

    pub(super) fn versions(&self) -> Versions {
        let shelf = self.lock();
        let shelved = shelf.present.known.iter().map(|(id, (version, _))| (*id, *version));
        let stored = self.store.state().into_iter();
        stored
            .map(|object| id_and_version(object.meta()))
            .chain(shelved)
            .collect()
    }
}

#[derive(Debug)]
pub(super) struct PackedStore<K> {
    present: Contents<K>,
    /// Those of a list that is not complete yet.
    listed: Contents<K>,
    /// The names that the last decision asked for.
    requested_names: HashSet<NameDigest>,
}

impl<K: Resource> PackedStore<K> {
    /// Takes its part of an event. Returns the part for the store, and whether an object under a wanted name changed.
    pub(super) fn route_event(&mut self, event: Event<K>, place: fn(&K) -> Placement) -> (Option<Event<K>>, bool) {
        let (mut old, mut new) = (None, None);
        if let Event::Apply(object) | Event::Delete(object) = &event {
            old = self.present.remove(object.meta());
        }
        let rest = match event {
            Event::Apply(object) => match place(&object) {
                Placement::Store => Some(Event::Apply(object)),
                place => {
                    new = self.present.insert(object.meta(), place);
                    Some(Event::Delete(object))
                }
            },
            Event::InitApply(object) => match place(&object) {
                Placement::Store => Some(Event::InitApply(object)),
                place => {
                    self.listed.insert(object.meta(), place);
                    None
                }
            },
            Event::Init => {
                self.listed = Contents::new();
                Some(event)
            }
            Event::InitDone => {
                self.present = std::mem::replace(&mut self.listed, Contents::new());
                Some(event)
            }
            Event::Delete(_) => Some(event),
        };
        (
            rest,
            old.iter().chain(&new).any(|name| self.requested_names.contains(name)),
        )
    }
}

#[derive(Debug)]
struct Contents<K> {
    /// The version of each object, and the name of its entry.
    known: HashMap<Id, (Option<u64>, Option<NameDigest>)>,
    entries: BTreeMap<(NameDigest, Id), Entry<K>>,
    skeletons: HashSet<Arc<[u8]>>,
}

impl<K> Contents<K> {
    fn new() -> Self {
        Self {
            known: HashMap::new(),
            entries: BTreeMap::new(),
            skeletons: HashSet::new(),
        }
    }

    fn insert(&mut self, metadata: &ObjectMeta, place: Placement) -> Option<NameDigest> {
        let (id, version) = id_and_version(metadata);
        let Placement::Packed(name, mut packed) = place else {
            self.known.insert(id, (version, None));
            return None;
        };
        match self.skeletons.get(&packed.skeleton) {
            Some(form) => packed.skeleton = Arc::clone(form),
            None => _ = self.skeletons.insert(Arc::clone(&packed.skeleton)),
        }
        self.known.insert(id, (version, Some(name)));
        self.entries.insert((name, id), Entry { packed, unpacked: None });
        Some(name)
    }

    fn remove(&mut self, metadata: &ObjectMeta) -> Option<NameDigest> {
        let (id, _) = id_and_version(metadata);
        let name = self.known.remove(&id)?.1?;
        let form = self.entries.remove(&(name, id))?.packed.skeleton;
        // The other owner is `forms`.
        if Arc::strong_count(&form) == 2 {
            self.skeletons.remove(&form);
        }
        Some(name)
    }
}

#[derive(Debug)]
struct Entry<K> {
    packed: Packed,
    /// It stays, because a snapshot converts only the objects at new addresses.
    unpacked: Option<Arc<K>>,
}

impl<K: DeserializeOwned> Entry<K> {
    fn object(&mut self) -> Option<Arc<K>> {
        if self.unpacked.is_none() {
            match self.packed.unpack() {
                Ok(object) => self.unpacked = Some(Arc::new(object)),
                Err(error) => tracing::error!(%error, "a cached object cannot be read back"),
            }
        }
        self.unpacked.clone()
    }
}

#[cfg(test)]
#[path = "packed_store_tests.rs"]
mod tests;
