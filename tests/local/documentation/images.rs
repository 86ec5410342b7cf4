//! The samples and the manual name the images of `manifests/images.toml`.

use regex::Regex;

use crate::{files, read};

fn images() -> toml::Table {
    read("manifests/images.toml").parse().expect("TOML")
}

/// The images of all kinds of networks.
fn entries(images: &toml::Table) -> impl Iterator<Item = &toml::Value> {
    images
        .values()
        .flat_map(|kind| kind.as_table().expect("a table").values())
}

#[test]
fn each_tag_has_its_evidence() {
    for entry in entries(&images()) {
        assert!(
            entry["evidence"].as_str().is_some_and(|text| !text.is_empty()),
            "{entry}"
        );
    }
}

#[test]
fn each_node_and_image_of_the_samples_and_the_manual_has_the_listed_tag() {
    let node =
        Regex::new(r#"nodeType: (\w+)\n +network: (.+)\n(?: *#.*\n)* +version: "?([^"\s]+)"#).expect("a pattern");
    let reference = Regex::new(r"(stellar/[a-z-]+):([\w.-]*\w)").expect("a pattern");
    let images = images();
    let pages = files("docs").into_iter().filter(|file| file.ends_with(".md"));
    for file in pages.chain(files("manifests/samples")).chain(["README.md".to_owned()]) {
        let text = read(&file);
        for (_, [node_type, network, version]) in node.captures_iter(&text).map(|found| found.extract()) {
            let kind = if ["mainnet", "testnet"].contains(&network) {
                "public"
            } else {
                "private"
            };
            let program = match node_type {
                "Validator" => "core",
                "Horizon" => "horizon",
                _ => "rpc",
            };
            assert_eq!(images[kind][program]["tag"].as_str(), Some(version), "{file}");
        }
        let unseen = text.matches("nodeType: ").count() - node.find_iter(&text).count();
        assert!(
            unseen == 0 || file.ends_with(".md"),
            "{file}: write nodeType, network and version in this order"
        );
        for (whole, [image, tag]) in reference.captures_iter(&text).map(|found| found.extract()) {
            let is_it =
                |entry: &toml::Value| entry["image"].as_str() == Some(image) && entry["tag"].as_str() == Some(tag);
            assert!(entries(&images).any(is_it), "{file}: {whole}");
        }
    }
}
