//! Makes volumes as directories.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};

use k8s_openapi::api::core::v1::{Container, KeyToPath, Pod, Volume};

use crate::env::{expand, pod_field};
use crate::paths::Mapping;
use crate::sources::{Data, Sources};

const DEFAULT_MODE: i32 = 0o644;
/// The only simulated CSI driver: its volumes have the content of the Secret with its credentials.
const DRIVER: &str = "secrets.test.stellar.org";

/// Makes directories for all volumes of the pod below `directory`, with the content of ConfigMaps and Secrets.
///
/// Other volumes keep their content: an `emptyDir` for the life of the pod, a claim beyond it.
///
/// # Errors
/// The errors that a kubelet reports as `FailedMount`.
pub(crate) fn make(pod: &Pod, directory: &Path, sources: &Sources) -> Result<(), String> {
    for volume in pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()) {
        let target = directory.join(&volume.name);
        let failed = |error: io::Error| format!("volume {}: {error}", volume.name);
        let claim = volume.persistent_volume_claim.as_ref();
        if let Some(content) = claim.and_then(|claim| sources.bound_volume(&claim.claim_name)) {
            link(&target, directory, content).map_err(failed)?;
            continue;
        }
        match files(volume, sources)? {
            None => fs::create_dir_all(&target).map_err(failed)?,
            Some(files) => {
                if target.exists() {
                    fs::remove_dir_all(&target).map_err(failed)?;
                }
                fs::create_dir_all(&target).map_err(failed)?;
                for (path, content, mode) in files {
                    write(&target, &path, &content, mode).map_err(failed)?;
                }
            }
        }
    }
    Ok(())
}

/// Links a directory to the content of a PersistentVolume, which outlives pods and claims.
fn link(target: &Path, volumes_of_pod: &Path, volume: &str) -> io::Result<()> {
    // `volumes_of_pod` is ROOT/NAMESPACE/POD/UID/volumes.
    let root = volumes_of_pod.ancestors().nth(4).unwrap_or(volumes_of_pod);
    let content = root.join(".volumes").join(volume);
    fs::create_dir_all(&content)?;
    fs::create_dir_all(volumes_of_pod)?;
    match target.is_symlink() {
        true => Ok(()),
        false => std::os::unix::fs::symlink(content, target),
    }
}

/// Writes the files of the pod's downward API volumes that changed. A kubelet replaces them all at once. Here they
/// are written in reverse, so that the first file, the start permit, appears after the files that go with it.
pub(crate) fn refresh_fields(pod: &Pod, directory: &Path) -> io::Result<()> {
    for volume in pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()) {
        let items = volume
            .downward_api
            .iter()
            .flat_map(|source| source.items.iter().flatten());
        for item in items.rev() {
            let field = item
                .field_ref
                .as_ref()
                .and_then(|field| pod_field(pod, &field.field_path));
            let text = field.unwrap_or_default();
            let target = directory.join(&volume.name);
            if fs::read_to_string(target.join(&item.path)).unwrap_or_default() != text {
                write(&target, Path::new(&item.path), text.as_bytes(), DEFAULT_MODE)?;
            }
        }
    }
    Ok(())
}

/// Maps the paths inside the container to its volumes.
pub(crate) fn mapping(container: &Container, directory: &Path, env: &BTreeMap<String, String>) -> Mapping {
    let mut mapping = Mapping::default();
    for mount in container.volume_mounts.iter().flatten() {
        let mut outside = directory.join(&mount.name);
        let sub_path = mount.sub_path_expr.as_deref().map(|expression| expand(expression, env));
        if let Some(sub_path) = sub_path
            .or_else(|| mount.sub_path.clone())
            .filter(|path| is_inside(Path::new(path)))
        {
            outside.push(sub_path);
        }
        mapping.insert(&mount.mount_path, outside);
    }
    mapping
}

/// Path, content and mode of a file.
type File = (PathBuf, Vec<u8>, i32);

/// The files of a volume; `None` if its content does not come from the API.
fn files(volume: &Volume, sources: &Sources) -> Result<Option<Vec<File>>, String> {
    if let Some(source) = &volume.config_map {
        let data = sources.config_map(&source.name, source.optional)?;
        let mode = source.default_mode.unwrap_or(DEFAULT_MODE);
        return select(data, source.items.as_deref(), source.optional, mode).map(Some);
    }
    if let Some(source) = &volume.secret {
        let data = sources.secret(source.secret_name.as_deref().unwrap_or_default(), source.optional)?;
        let mode = source.default_mode.unwrap_or(DEFAULT_MODE);
        return select(data, source.items.as_deref(), source.optional, mode).map(Some);
    }
    if let Some(source) = &volume.csi {
        if source.driver != DRIVER {
            let driver = &source.driver;
            return Err(format!(
                "driver name {driver} not found in the list of registered CSI drivers"
            ));
        }
        let name = source
            .node_publish_secret_ref
            .as_ref()
            .map(|secret| secret.name.as_str());
        let data = sources.secret(name.unwrap_or_default(), None)?;
        return select(data, None, None, DEFAULT_MODE).map(Some);
    }
    let Some(projected) = &volume.projected else {
        return Ok(None);
    };
    let mode = projected.default_mode.unwrap_or(DEFAULT_MODE);
    let mut files = Vec::new();
    for source in projected.sources.iter().flatten() {
        if let Some(source) = &source.config_map {
            let data = sources.config_map(&source.name, source.optional)?;
            files.extend(select(data, source.items.as_deref(), source.optional, mode)?);
        } else if let Some(source) = &source.secret {
            let data = sources.secret(&source.name, source.optional)?;
            files.extend(select(data, source.items.as_deref(), source.optional, mode)?);
        }
    }
    Ok(Some(files))
}

/// A file for each key that `items` names, or for every key without `items`.
fn select(
    data: Option<&Data>,
    items: Option<&[KeyToPath]>,
    optional: Option<bool>,
    mode: i32,
) -> Result<Vec<File>, String> {
    let Some(data) = data.map(Data::bytes) else {
        return Ok(Vec::new());
    };
    let Some(items) = items else {
        return Ok(data
            .iter()
            .map(|(key, value)| (PathBuf::from(key), value.clone(), mode))
            .collect());
    };
    let mut files = Vec::new();
    for item in items {
        match data.get(&item.key) {
            Some(value) => files.push((PathBuf::from(&item.path), value.clone(), item.mode.unwrap_or(mode))),
            None if optional == Some(true) => {}
            None => return Err(format!("references non-existent key: {}", item.key)),
        }
    }
    Ok(files)
}

fn write(directory: &Path, path: &Path, content: &[u8], mode: i32) -> io::Result<()> {
    if !is_inside(path) {
        return Err(io::Error::other(format!("{} leads out of the volume", path.display())));
    }
    let path = directory.join(path);
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    let mode = u32::try_from(mode).map_err(io::Error::other)?;
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(&path)?;
    io::Write::write_all(&mut file, content)?;
    // The umask changes the mode above; a kubelet ignores the umask.
    fs::set_permissions(&path, fs::Permissions::from_mode(mode))
}

fn is_inside(path: &Path) -> bool {
    path.components()
        .all(|component| matches!(component, Component::Normal(_) | Component::CurDir))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::files;
    use crate::sources::{Data, Sources};

    /// Path, content and mode of a file.
    type TextFile = (String, String, i32);

    /// Returns the files of a volume. The ConfigMap `map` and the Secret `secret` exist, each with `a=1` and `b=2`.
    fn content(volume: &serde_json::Value) -> Result<Option<Vec<TextFile>>, String> {
        let data = Data::from([("a".to_owned(), b"1".to_vec()), ("b".to_owned(), b"2".to_vec())]);
        let sources = Sources::new([("map".to_owned(), data.clone())], [("secret".to_owned(), data)]);
        let volume = serde_json::from_value(volume.clone()).map_err(|error| error.to_string())?;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let to_text_file = |(path, bytes, mode): super::File| (path.display().to_string(), text(bytes), mode);
        files(&volume, &sources).map(|files| files.map(|files| files.into_iter().map(to_text_file).collect()))
    }

    #[test]
    fn volume_source_selects_the_files_and_their_modes() {
        let file = |path: &str, content: &str, mode| (path.to_owned(), content.to_owned(), mode);
        let both_keys = || Some(vec![file("a", "1", 0o644), file("b", "2", 0o644)]);

        let empty_dir = json!({ "name": "v", "emptyDir": {} });
        let optional = json!({ "name": "v", "configMap": { "name": "no", "optional": true } });
        let config_map = json!({ "name": "v", "configMap": { "name": "map" } });
        let secret = json!({ "name": "v", "secret": { "secretName": "secret", "defaultMode": 0o400,
            "items": [{ "key": "b", "path": "x/y" }] } });
        let csi = json!({ "name": "v", "csi": { "driver": "secrets.test.stellar.org",
            "nodePublishSecretRef": { "name": "secret" } } });
        let projected = json!({ "name": "v", "projected": { "sources": [
            { "configMap": { "name": "map", "items": [{ "key": "a", "path": "p", "mode": 0o440 }] } },
            { "secret": { "name": "no", "optional": true } } ] } });

        for (case, volume, expected) in [
            ("emptyDir", empty_dir, None),
            ("missing optional ConfigMap", optional, Some(vec![])),
            ("whole ConfigMap", config_map, both_keys()),
            ("one key of a Secret", secret, Some(vec![file("x/y", "2", 0o400)])),
            ("CSI driver", csi, both_keys()),
            ("projected", projected, Some(vec![file("p", "1", 0o440)])),
        ] {
            assert_eq!(content(&volume), Ok(expected), "{case}");
        }
    }

    #[test]
    fn volume_fails_when_its_config_map_key_or_driver_is_missing() {
        let no_config_map = json!({ "name": "v", "configMap": { "name": "no" } });
        let no_driver = json!({ "name": "v", "csi": { "driver": "no" } });
        let no_key = json!({ "name": "v", "configMap": { "name": "map", "items": [{ "key": "c", "path": "c" }] } });

        for (case, volume, expected) in [
            ("missing ConfigMap", no_config_map, "configmap \"no\" not found"),
            (
                "missing driver",
                no_driver,
                "driver name no not found in the list of registered CSI drivers",
            ),
            ("missing key", no_key, "references non-existent key: c"),
        ] {
            assert_eq!(content(&volume), Err(expected.to_owned()), "{case}");
        }
    }
}
