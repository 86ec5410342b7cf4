//! The subcommand `crd`: prints the definition of the StellarNode, for the API server or for an editor.

mod json_schema;
mod reference;

use std::io::Write;

use clap::{Args, ValueEnum};

use crate::crd::custom_resource_definition;

/// Arguments of `crd`.
#[derive(Clone, Copy, Debug, Args)]
pub struct CrdArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Output {
    /// The CustomResourceDefinition
    #[default]
    Yaml,
    /// A JSON schema, with which editors complete and check a StellarNode
    JsonSchema,
    /// A page that describes each field
    Markdown,
}

/// The definition cannot be printed.
#[derive(Debug, thiserror::Error)]
pub enum CrdError {
    /// A bug in this program.
    #[error("failed to serialise the CustomResourceDefinition as YAML")]
    Yaml(#[from] serde_saphyr::SerializeError),
    /// A bug in this program.
    #[error("failed to serialise the schema as JSON")]
    Json(#[from] serde_json::Error),
    /// Standard output is closed.
    #[error("failed to print the result")]
    Output(#[from] std::io::Error),
}

impl CrdArgs {
    /// Prints the definition in the chosen format.
    pub fn run(self, out: &mut dyn Write) -> Result<(), CrdError> {
        let text = match self.output {
            Output::Yaml => serde_saphyr::to_string(&custom_resource_definition())?,
            Output::JsonSchema => serde_json::to_string_pretty(&json_schema::stellar_node()?)? + "\n",
            Output::Markdown => reference::page(),
        };
        out.write_all(text.as_bytes())?;
        Ok(())
    }
}
