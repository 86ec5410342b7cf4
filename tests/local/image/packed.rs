//! Tests `image/pack`, which builds an image archive without a container engine. The archive is valid in both the OCI
//! format and Docker's format.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::ROOT;
use crate::fixtures::run_checked;

/// Packs the directory `root` into the archive `file`, and returns what the script prints.
fn pack(file: &Path, root: &Path) -> String {
    run_checked(
        Command::new(format!("{ROOT}/image/pack"))
            .arg(file)
            .arg("docker.io/library/thing:1.2")
            .arg(root)
            .arg(r#"{"Entrypoint":["/program"],"User":"65532:65532"}"#),
    )
}

fn read_json(file: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(file).expect("a file")).expect("JSON")
}

/// Returns the file that an OCI descriptor refers to, after checking its size and digest.
fn verified_blob(layout: &Path, descriptor: &Value) -> std::path::PathBuf {
    let digest = descriptor["digest"].as_str().expect("a digest");
    let digest = digest.strip_prefix("sha256:").expect("a SHA-256 digest");
    let file = layout.join("blobs/sha256").join(digest);
    assert_eq!(
        Some(file.metadata().expect("the blob").len()),
        descriptor["size"].as_u64()
    );
    let sum = run_checked(Command::new("sha256sum").arg(&file));
    assert_eq!(sum.split(' ').next(), Some(digest));
    file
}

#[test]
fn archive_is_a_complete_image_in_oci_and_docker_format() {
    let directory = tempfile::tempdir().expect("a directory");
    let root = directory.path().join("root");
    std::fs::create_dir_all(root.join("etc")).expect("a directory");
    std::fs::write(root.join("program"), "#!/bin/sh\n").expect("a file");
    std::fs::write(root.join("etc/name"), "one").expect("a file");
    let file = directory.path().join("image.tar");

    let printed = pack(&file, &root);

    let layout = directory.path().join("layout");
    std::fs::create_dir(&layout).expect("a directory");
    run_checked(Command::new("tar").arg("-C").arg(&layout).arg("-xf").arg(&file));

    assert_eq!(read_json(&layout.join("oci-layout"))["imageLayoutVersion"], "1.0.0");
    let index = read_json(&layout.join("index.json"));
    let entry = &index["manifests"][0];
    assert_eq!(
        entry["annotations"]["io.containerd.image.name"],
        "docker.io/library/thing:1.2"
    );
    assert_eq!(
        printed,
        format!(
            "docker.io/library/thing:1.2 {}",
            entry["digest"].as_str().expect("a digest")
        )
    );

    let manifest = read_json(&verified_blob(&layout, entry));
    let config = read_json(&verified_blob(&layout, &manifest["config"]));
    assert_eq!(config["config"]["Entrypoint"][0], "/program");
    assert_eq!(config["config"]["User"], "65532:65532");

    let layer = verified_blob(&layout, &manifest["layers"][0]);
    // The layer is not compressed, so its digest is that of its content.
    assert_eq!(config["rootfs"]["diff_ids"][0], manifest["layers"][0]["digest"]);
    let content = run_checked(Command::new("tar").arg("-tf").arg(&layer));
    assert_eq!(
        content.lines().collect::<Vec<_>>(),
        ["./", "./etc/", "./etc/name", "./program"]
    );

    // Docker's format has the same files under other names.
    let docker = read_json(&layout.join("manifest.json"));
    assert_eq!(docker[0]["RepoTags"][0], "docker.io/library/thing:1.2");
    assert_eq!(
        read_json(&layout.join(docker[0]["Config"].as_str().expect("a path"))),
        config
    );
    assert_eq!(layout.join(docker[0]["Layers"][0].as_str().expect("a path")), layer);
}

#[test]
fn packing_is_reproducible() {
    let directory = tempfile::tempdir().expect("a directory");
    let [first, second] = ["one", "two"].map(|name| {
        let root = directory.path().join(name);
        std::fs::create_dir(&root).expect("a directory");
        std::fs::write(root.join("file"), "content").expect("a file");
        let file = directory.path().join(format!("{name}.tar"));
        pack(&file, &root);
        std::fs::read(file).expect("a file")
    });

    assert!(first == second, "the image depends on the time or the directory");
}

#[test]
fn image_does_not_depend_on_the_umask() {
    // Prints the image's hash, and the mode of a directory in it.
    let script =
        r#"umask "$1"; "$0/root" /bin/sh root; "$0/pack" image.tar a:1 root; sha256sum image.tar; stat -c %a root/usr"#;
    let [umask_022, umask_027, umask_077] = ["022", "027", "077"].map(|umask| {
        let directory = tempfile::tempdir().expect("a directory");
        run_checked(
            Command::new("sh")
                .args(["-ec", script, &format!("{ROOT}/image"), umask])
                .current_dir(&directory),
        )
    });

    assert!(umask_022.ends_with("\n755"), "{umask_022}");
    assert_eq!([&umask_027, &umask_077], [&umask_022; 2]);
}
