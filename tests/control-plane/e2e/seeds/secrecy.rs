//! A seed is only in its Secret and in the file that stellar-core reads.

use std::path::{Path, PathBuf};

use test_kit::{Cluster, Options, TWO, TestEnv, Validators};

/// Every kind of object that could contain a seed.
const KINDS: &str = "stellarnodes,statefulsets,pods,configmaps,services,events,leases,controllerrevisions,endpointslices,\
                     poddisruptionbudgets,persistentvolumeclaims";

#[tokio::test(flavor = "multi_thread")]
async fn seed_appears_only_in_its_secret_and_the_rendered_config() {
    let env = TestEnv::start("seeds-stay", Options::default()).await;
    let validators = Validators::new(2);
    env.cold_start(&validators, 2).await;

    // The webhook objects to a seed that is pasted into a StellarNode, and does not repeat it.
    let pasted = format!("note={}", validators.seed(1));
    let comment =
        serde_json::json!({ "spec": { "validatorConfig": { "coreConfig": format!("# {pasted}") } } }).to_string();
    for (verb, arguments) in [
        ("label", &[&*pasted][..]),
        ("annotate", &[&*pasted]),
        ("patch", &["--type=merge", "-p", &comment]),
    ] {
        let stderr = env
            .kubectl(&[&[verb, "stellarnode/validator-1"], arguments].concat())
            .stderr;
        assert!(
            stderr.contains("holds a secret seed") && !stderr.contains(validators.seed(1)),
            "{verb}: {stderr}"
        );
    }

    let objects = env.kubectl(&["get", KINDS, "-o", "json"]).expect_success("all objects");
    let log = env.log();
    let pods = Cluster::kubelet_directory().join(env.namespace());
    for (number, name) in (1..).zip(TWO) {
        let seed = validators.seed(number);
        // The public key and the name prove that the search covers the objects of this validator.
        assert!(objects.contains(validators.public_key(number)) && objects.contains(name));
        assert!(!objects.contains(seed), "{name}: in an object");
        assert!(!log.contains(seed), "{name}: in the log");
        let files = files_with(seed.as_bytes(), &pods);
        assert!(!files.is_empty(), "{name}: no file has the seed");
        for file in files {
            assert!(
                file.ends_with("volumes/config/stellar-core.cfg"),
                "{name}: in {}",
                file.display()
            );
            assert!(
                file.components()
                    .any(|part| part.as_os_str() == format!("{name}-0").as_str())
            );
        }
    }
}

/// The files below a directory that contain these bytes.
fn files_with(bytes: &[u8], directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let Ok(entry) = entry else { continue };
        let path = entry.path();
        let kind = entry.file_type().expect("a type");
        if kind.is_dir() {
            found.extend(files_with(bytes, &path));
        } else if kind.is_file()
            && std::fs::read(&path).is_ok_and(|text| text.windows(bytes.len()).any(|part| part == bytes))
        {
            found.push(path);
        }
    }
    found
}
