//! `stellar-operator manifests`: prints `manifests/install.yaml` for another image and namespace, so that an installed
//! program needs no checkout.

use std::io::{self, Write};
use std::process::ExitCode;

use crate::controller::DEFAULT_OPERATOR_IMAGE;
use crate::kubernetes::names::{is_image, parse_namespace};

const INSTALL: &str = include_str!("../../manifests/install.yaml");
/// The namespace in that file.
pub(super) const NAMESPACE: &str = "stellar";

/// Arguments of `manifests`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ManifestsArgs {
    /// The operator's image, by a name that the cluster can pull
    #[arg(long, default_value = DEFAULT_OPERATOR_IMAGE, value_parser = image)]
    image: String,
    /// The operator's own namespace
    #[arg(short, long, default_value = NAMESPACE, value_parser = parse_namespace)]
    namespace: String,
}

fn image(text: &str) -> Result<String, &'static str> {
    let advice = "write the name of an image, such as example.org/stellar-operator:0.1.0";
    is_image(text).then(|| text.to_owned()).ok_or(advice)
}

impl ManifestsArgs {
    pub(crate) fn run(&self, out: &mut dyn Write) -> io::Result<ExitCode> {
        let account = |namespace: &str| format!("system:serviceaccount:{namespace}:");
        for line in INSTALL.lines().skip_while(|line| line.starts_with('#')) {
            // In quotes: YAML reads a namespace such as 123 or no as another type.
            match line.split_once(": ") {
                Some((key, NAMESPACE)) => writeln!(out, "{key}: \"{}\"", self.namespace)?,
                Some((key, DEFAULT_OPERATOR_IMAGE)) => writeln!(out, "{key}: \"{}\"", self.image)?,
                _ => writeln!(out, "{}", line.replace(&account(NAMESPACE), &account(&self.namespace)))?,
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_names_the_default_image_or_namespace() {
        let (image, namespace) = ("example.org:5000/op:1".to_owned(), "123".to_owned());
        let mut out = Vec::new();
        ManifestsArgs { image, namespace }.run(&mut out).unwrap();
        let documents: Vec<serde_json::Value> = serde_saphyr::from_multiple(&String::from_utf8(out).unwrap()).unwrap();
        let text = serde_json::json!(documents).to_string();
        for left in ["\"stellar\"", ":stellar:", ".stellar.svc", DEFAULT_OPERATOR_IMAGE] {
            assert!(!text.contains(left), "{left}");
        }
        assert_eq!(text.matches("\"example.org:5000/op:1\"").count(), 2);
        assert!(text.contains("\"namespace\":\"123\""));
    }
}
