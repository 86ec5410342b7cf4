//! `stellar-operator manifests`: prints the manifests that install the operator.
//!
//! `manifests/install.yaml` is embedded in the binary, so that installing needs no source checkout. The command
//! substitutes the user's image and namespace for the defaults.

use std::io::{self, Write};
use std::process::ExitCode;

use crate::controller::DEFAULT_OPERATOR_IMAGE;
use crate::kubernetes::names::{is_image, parse_namespace};

const INSTALL: &str = include_str!("../../manifests/install.yaml");

/// The namespace that the embedded manifests use.
pub(super) const NAMESPACE: &str = "stellar";

/// Arguments of `manifests`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ManifestsArgs {
    /// The operator's image, which the cluster must be able to pull
    #[arg(long, default_value = DEFAULT_OPERATOR_IMAGE, value_parser = parse_image)]
    image: String,
    /// The namespace to install the operator in
    #[arg(short, long, default_value = NAMESPACE, value_parser = parse_namespace)]
    namespace: String,
}

fn parse_image(text: &str) -> Result<String, &'static str> {
    if !is_image(text) {
        return Err("expected an image name, such as example.org/stellar-operator:0.1.0");
    }
    Ok(text.to_owned())
}

fn service_account_prefix(namespace: &str) -> String {
    format!("system:serviceaccount:{namespace}:")
}

impl ManifestsArgs {
    pub(crate) fn run(&self, out: &mut dyn Write) -> io::Result<ExitCode> {
        let default_prefix = service_account_prefix(NAMESPACE);
        let new_prefix = service_account_prefix(&self.namespace);

        for line in INSTALL.lines().skip_while(|line| line.starts_with('#')) {
            // Quote the values, or YAML would parse a namespace such as `123` or `no` as another type.
            match line.split_once(": ") {
                Some((key, NAMESPACE)) => writeln!(out, "{key}: \"{}\"", self.namespace)?,
                Some((key, DEFAULT_OPERATOR_IMAGE)) => writeln!(out, "{key}: \"{}\"", self.image)?,
                _ => writeln!(out, "{}", line.replace(&default_prefix, &new_prefix))?,
            }
        }

        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_and_namespace_flags_replace_every_default() {
        let args = ManifestsArgs {
            image: "example.org:5000/op:1".to_owned(),
            namespace: "123".to_owned(),
        };

        let mut out = Vec::new();
        assert_eq!(args.run(&mut out).unwrap(), ExitCode::SUCCESS);

        let documents: Vec<serde_json::Value> = serde_saphyr::from_multiple(&String::from_utf8(out).unwrap()).unwrap();
        let text = serde_json::json!(documents).to_string();
        for default in ["\"stellar\"", ":stellar:", ".stellar.svc", DEFAULT_OPERATOR_IMAGE] {
            assert!(!text.contains(default), "{default}");
        }
        assert_eq!(text.matches("\"example.org:5000/op:1\"").count(), 2);
        assert!(
            text.contains("\"namespace\":\"123\""),
            "a numeric namespace stays a string"
        );
    }
}
