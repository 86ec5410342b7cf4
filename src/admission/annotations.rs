//! Warns of annotations that are mistyped, or written as labels.

use crate::kubernetes::join::ordinal_of_record;
use crate::kubernetes::names::edit_distance;
use crate::labels;
use crate::util::json::Json;

/// A warning for each label and annotation that `old` lacks, and that is meant for the operator but has no effect.
pub(super) fn ignored_setting_warnings<'a>(
    object: &'a Json<'a>,
    old: Option<&'a Json<'a>>,
) -> impl Iterator<Item = String> + 'a {
    let new = move |map: &'static str| {
        let names = object["metadata"][map].names();
        names.filter(move |name| old.is_none_or(|old| old["metadata"][map].get(name).is_none()))
    };
    new("annotations")
        .filter_map(unknown_annotation)
        .chain(new("labels").filter_map(annotation_as_label))
}

/// The annotations that people write.
fn settings() -> impl Iterator<Item = &'static str> {
    let all = labels::USER_ANNOTATIONS.into_iter().chain(labels::JOIN_ANNOTATIONS);
    all.chain([labels::RESTART_ANYWAY, labels::PUBLIC_KEY])
}

fn unknown_annotation(name: &str) -> Option<String> {
    let (domain, _) = name.split_once('/')?;
    if edit_distance(domain, labels::GROUP, 3).is_none()
        || labels::is_annotation(name)
        || ordinal_of_record(name).is_some()
    {
        return None;
    }
    let nearest = settings()
        .filter_map(|candidate| Some((edit_distance(name, candidate, 3)?, candidate)))
        .min();
    let advice = match nearest {
        _ if name == labels::JOIN => "write it as a label".to_owned(),
        Some((_, candidate)) => format!("did you mean {candidate}?"),
        None if domain == labels::GROUP => format!("the operator reads {}", labels::USER_ANNOTATIONS.join(", ")),
        None => return None,
    };
    Some(format!(
        "metadata.annotations: {name} means nothing to the operator; {advice}"
    ))
}

/// A similar spelling is no sign here: people have labels of their own, such as `stellar.org/project`.
fn annotation_as_label(name: &str) -> Option<String> {
    let meant = settings().filter(|setting| name.starts_with(setting)).max()?;
    Some(format!(
        "metadata.labels[{name}]: {meant} works only as an annotation: move it to the annotations"
    ))
}
