//! One watch of StellarNodes fills two caches: that of the released type, and that of the fields beside it.

use std::borrow::Cow;

use futures::{Stream, TryStreamExt as _};
use kube::Resource;
use kube::core::{NamespaceResourceScope, ObjectMeta};
use kube::runtime::reflector::{Store, store};
use kube::runtime::watcher::{self, Event};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::crd::GuardedNode;
use crate::crd::upgrades::Extension;

/// A StellarNode with all its fields.
#[derive(Clone, Debug)]
pub(super) struct WholeNode(GuardedNode, Extension);

impl<'de> Deserialize<'de> for WholeNode {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let node = Value::deserialize(from)?;
        let extension = Extension::of(&node);
        Ok(Self(
            GuardedNode::deserialize(node).map_err(D::Error::custom)?,
            extension,
        ))
    }
}

impl Resource for WholeNode {
    type DynamicType = ();
    type Scope = NamespaceResourceScope;

    fn kind((): &()) -> Cow<'_, str> {
        GuardedNode::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        GuardedNode::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        GuardedNode::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        GuardedNode::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.meta_mut()
    }
}

/// The cache of extensions, and the events for that of the nodes. An extension is never older than its node.
pub(super) fn split(
    events: impl Stream<Item = watcher::Result<Event<WholeNode>>>,
) -> (
    Store<Extension>,
    impl Stream<Item = watcher::Result<Event<GuardedNode>>>,
) {
    let (extensions, mut writer) = store();
    let nodes = events.map_ok(move |event| {
        let (node, extension) = match event {
            Event::Apply(WholeNode(node, more)) => (Event::Apply(node), Event::Apply(more)),
            Event::Delete(WholeNode(node, more)) => (Event::Delete(node), Event::Delete(more)),
            Event::InitApply(WholeNode(node, more)) => (Event::InitApply(node), Event::InitApply(more)),
            Event::Init => (Event::Init, Event::Init),
            Event::InitDone => (Event::InitDone, Event::InitDone),
        };
        writer.apply_watcher_event(&extension);
        node
    });
    (extensions, nodes)
}
