//! Checks that the samples and the manual use the image tags listed in `manifests/images.toml`.

use regex::Regex;

use crate::{files, read};

fn images() -> toml::Table {
    read("manifests/images.toml").parse().expect("TOML")
}

/// Returns every entry of the file, which has a table for public networks and another for private networks.
fn entries(images: &toml::Table) -> impl Iterator<Item = &toml::Value> {
    images
        .values()
        .flat_map(|kind| kind.as_table().expect("a table").values())
}

#[test]
fn every_listed_image_has_an_evidence_note() {
    for entry in entries(&images()) {
        assert!(
            entry["evidence"].as_str().is_some_and(|text| !text.is_empty()),
            "{entry}"
        );
    }
}

fn pages_and_samples() -> Vec<String> {
    let pages = files("docs").into_iter().filter(|file| file.ends_with(".md"));
    pages
        .chain(files("manifests/samples"))
        .chain(["README.md".to_owned()])
        .collect()
}

#[test]
fn stellar_nodes_in_pages_and_samples_use_the_listed_version() {
    let node_pattern =
        Regex::new(r#"nodeType: (\w+)\n +network: (.+)\n(?: *#.*\n)* +version: "?([^"\s]+)"#).expect("a pattern");
    let images = images();

    for file in pages_and_samples() {
        let text = read(&file);
        for (_, [node_type, network, version]) in node_pattern.captures_iter(&text).map(|found| found.extract()) {
            let network_kind = match network {
                "mainnet" | "testnet" => "public",
                _ => "private",
            };
            let program = match node_type {
                "Validator" => "core",
                "Horizon" => "horizon",
                _ => "rpc",
            };
            assert_eq!(images[network_kind][program]["tag"].as_str(), Some(version), "{file}");
        }

        // A page may show fragments, but the pattern must match every node of a sample.
        let unmatched_nodes = text.matches("nodeType: ").count() - node_pattern.find_iter(&text).count();
        assert!(
            unmatched_nodes == 0 || file.ends_with(".md"),
            "{file}: write nodeType, network and version in this order"
        );
    }
}

#[test]
fn image_references_in_pages_and_samples_use_a_listed_tag() {
    let image_pattern = Regex::new(r"(stellar/[a-z-]+):([\w.-]*\w)").expect("a pattern");
    let images = images();

    for file in pages_and_samples() {
        let text = read(&file);
        for (reference, [image, tag]) in image_pattern.captures_iter(&text).map(|found| found.extract()) {
            let is_listed = entries(&images)
                .any(|entry| entry["image"].as_str() == Some(image) && entry["tag"].as_str() == Some(tag));
            assert!(is_listed, "{file}: {reference}");
        }
    }
}

/// Real nodes have no registry, and load only the image of the samples.
#[test]
fn stateful_set_of_the_tests_uses_the_image_of_private_networks() {
    let images = images();
    let tag = images["private"]["core"]["tag"].as_str().expect("a tag");

    let text = read("tests/data/own-statefulset.yaml");

    let references = text.matches("stellar/stellar-core:").count();
    assert_eq!(
        text.matches(&format!("stellar/stellar-core:{tag}\n")).count(),
        references
    );
    assert_ne!(references, 0);
}
