//! Supplies the templates with the default container images, which are listed in `manifests/images.toml`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::core_config::supported_protocol;

#[derive(Debug, Deserialize)]
struct Image {
    image: String,
    tag: String,
}

/// The images by kind of network, and by program.
#[derive(Debug, Deserialize)]
pub(crate) struct Images(BTreeMap<String, BTreeMap<String, Image>>);

impl Images {
    #[allow(clippy::disallowed_methods, reason = "the text is part of the program")]
    pub(crate) fn read() -> Result<Self, toml::de::Error> {
        toml::from_str(include_str!("../../../manifests/images.toml"))
    }

    /// Returns the tag that a program has on a private network.
    pub(super) fn private_tag(&self, program: &str) -> Option<&str> {
        Some(&self.0.get("private")?.get(program)?.tag)
    }

    /// Returns the newest protocol that all images of a private network support.
    pub(super) fn private_protocol(&self) -> Option<u32> {
        ["core", "horizon", "rpc"]
            .into_iter()
            .filter_map(|program| supported_protocol(self.private_tag(program)?))
            .min()
    }

    /// Replaces placeholders such as `{private.core.image}` and `{private.core.tag}`.
    pub(crate) fn fill(&self, template: &str) -> String {
        let mut text = template.to_owned();
        for (kind, programs) in &self.0 {
            for (program, Image { image, tag }) in programs {
                text = text.replace(&format!("{{{kind}.{program}.image}}"), image);
                text = text.replace(&format!("{{{kind}.{program}.tag}}"), tag);
            }
        }
        text
    }
}
