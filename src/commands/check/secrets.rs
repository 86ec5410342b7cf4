//! The values of the Secrets among the manifests. No message quotes one.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use super::SourceObject;
use super::encryption::Concealment;
use crate::admission::validate::Verdict;
use crate::crd::BackupUrl;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::is_key;
use crate::pod::backup::settings::Settings;

pub(super) const DATA_FIELDS: [&str; 2] = ["stringData", "data"];

pub(super) struct Entry<'a> {
    /// `stringData` or `data`.
    pub(super) map: &'static str,
    pub(super) key: &'a str,
    pub(super) value: String,
}

/// The entries of an object that is a Secret. Of two with one key, the API server keeps the first.
pub(super) fn entries(object: &Value) -> impl Iterator<Item = Entry<'_>> {
    let maps = DATA_FIELDS.into_iter();
    maps.filter(|_| object["kind"] == "Secret").flat_map(|map| {
        let entries = object[map].as_object().into_iter().flatten();
        entries.filter_map(move |(key, value)| {
            let value = match map {
                // kustomize breaks a long value into lines.
                "data" => String::from_utf8(BASE64_STANDARD.decode(value.as_str()?.replace('\n', "")).ok()?).ok()?,
                _ => value.as_str()?.to_owned(),
            };
            Some(Entry { map, key, value })
        })
    })
}

/// The Secret in the node's own file, or else the only one of that name. `None` if the manifests do not show its values.
pub(super) fn find<'a>(node: &SourceObject<'_>, name: &str, objects: &'a [SourceObject<'_>]) -> Option<&'a Value> {
    let is_named = |secret: &&SourceObject<'_>| {
        let metadata = &secret.object["metadata"];
        secret.object["kind"] == "Secret"
            && metadata["name"] == name
            && metadata["namespace"] == node.object["metadata"]["namespace"]
    };
    let (near, far): (Vec<_>, Vec<_>) = objects
        .iter()
        .filter(is_named)
        .partition(|secret| secret.file == node.file);
    let ((&[secret], _) | ([], &[secret])) = (&near[..], &far[..]) else {
        return None;
    };
    let secret = &secret.object;
    let mut maps = DATA_FIELDS.iter().filter_map(|map| secret[map].as_object());
    // An empty Secret is filled by another program.
    if maps.all(serde_json::Map::is_empty) || Concealment::detect_in_secret(secret).is_some() {
        return None;
    }

    Some(secret)
}

/// Names each key of the backup's Secret that the API server or the pod would refuse, or that has no effect.
pub(super) fn check_backup(node: &SourceObject<'_>, objects: &[SourceObject<'_>], verdict: &mut Verdict) {
    const FIELD: &str = "spec.validatorConfig.history.backup.credentialsSecretRef";
    let backup = &node.object["spec"]["validatorConfig"]["history"]["backup"];
    let url = backup["url"].as_str().and_then(|url| url.parse::<BackupUrl>().ok());
    let Some((name, url)) = backup["credentialsSecretRef"].as_str().zip(url) else {
        return;
    };
    let Some(secret) = find(node, name, objects) else {
        return;
    };
    let (given, refused): (Vec<_>, Vec<_>) = entries(secret).partition(|entry| is_key(entry.key));
    for Entry { key, .. } in refused {
        let message = format!(
            "key {key:?} of Secret {name}: use only letters, digits and -_. in a key, without `export` or blanks"
        );
        verdict.errors.push(FieldError::invalid(FIELD, message));
    }
    let settings = Settings::new(given.iter().rev().map(|entry| (entry.key, &entry.value)));
    for key in settings.unused_variables() {
        verdict.warnings.push(format!(
            "{FIELD}: the backup does not read key {key} of Secret {name}: use one that docs/backup.md lists"
        ));
    }
    if let Err(error) = settings.client(&url.bucket) {
        let message = format!("key {} of Secret {name}: {}", error.key, error.fix);
        verdict.errors.push(FieldError::invalid(FIELD, message));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_slip_in_the_secret_of_the_backup_is_named_by_its_key() {
        for (key, endpoint, is_named) in [
            ("AWS_ENDPOINT_URL", "localhost:9000", true),
            ("AWS_ENDPOINT_URL", "http://localhost:9000 \r\n", false),
            ("export AWS_ENDPOINT_URL", "http://localhost", true),
            ("AWS_ENDPOINT_URL ", "http://localhost", true),
            ("AWS_ENDPOINTS", "http://localhost", true),
            ("aws_endpoint_url", "http://localhost", true),
            ("https_proxy", "http://localhost", false),
        ] {
            let history = json!({ "publish": "Volume", "backup": { "url": "s3://a/b", "credentialsSecretRef": "s3" } });
            let node = json!({
                "apiVersion": crate::labels::API_VERSION, "kind": "StellarNode", "metadata": { "name": "a" },
                "spec": { "nodeType": "Validator", "network": "A ; b", "version": "27", "validatorConfig": { "history": history } },
            });
            let values = json!({ "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", key: endpoint });
            let secret =
                json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s3" }, "stringData": values });
            let (reports, _) = super::super::check(&[node, secret].map(|one| ("file".to_owned(), one.to_string())));
            let said = format!("{reports:?}");
            assert_eq!(said.contains(key), is_named, "{said}");
            assert!(!said.contains("localhost"));
        }
    }
}
