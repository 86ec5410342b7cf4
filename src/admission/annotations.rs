//! Warns of mistyped annotations.

use crate::kubernetes::join::ordinal_of_record;
use crate::kubernetes::names::distance;
use crate::labels;
use crate::util::json::Json;

/// A warning for each unknown annotation with the operator's prefix that `old` lacks. It is a typing error, so the
/// nearest one is named.
pub(super) fn unknown_annotations<'a>(
    object: &'a Json<'a>,
    old: Option<&'a Json<'a>>,
) -> impl Iterator<Item = String> + 'a {
    let has_prefix = |name: &str| {
        name.strip_prefix(labels::GROUP)
            .is_some_and(|rest| rest.starts_with('/'))
    };
    let is_new = move |name: &str| old.is_none_or(|old| old["metadata"]["annotations"].get(name).is_none());
    let unknown = object["metadata"]["annotations"].names().filter(move |name| {
        has_prefix(name) && !labels::is_annotation(name) && ordinal_of_record(name).is_none() && is_new(name)
    });
    unknown.map(|name| {
        let nearest = labels::USER_ANNOTATIONS
            .iter()
            .chain(&labels::JOIN_ANNOTATIONS)
            .filter_map(|candidate| Some((distance(name, candidate, 3)?, candidate)))
            .min();
        let advice = match nearest {
            _ if name == labels::JOIN => "write it as a label".to_owned(),
            Some((_, candidate)) => format!("did you mean {candidate}?"),
            None => format!("the operator reads {}", labels::USER_ANNOTATIONS.join(", ")),
        };
        format!("metadata.annotations: {name} means nothing to the operator; {advice}")
    })
}
