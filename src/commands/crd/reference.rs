//! Renders the CRD's schema as the Markdown page `docs/api.md`, with a table for each object and a row for each field.
//!
//! Objects that have the same fields share a table. Kubernetes' own types get a link instead, because their tables
//! would bury the fields that are specific to Stellar.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};

use crate::crd::schema;

/// Bounds of this size or more come from the integer type, and are not worth documenting.
const INT32_LIMIT: f64 = i32::MAX as f64;

/// Documents Kubernetes' core types, at an address that does not depend on a Kubernetes release.
const KUBERNETES_REFERENCE: &str = "https://pkg.go.dev/k8s.io/api/core/v1";

const INTRODUCTION: &str = "# StellarNode

Generated from the CustomResourceDefinition: every field of a StellarNode. Only those marked as required must be
written. [Configure a validator](configure-validator.md) has an example.

Editors with the YAML language server complete and check a manifest that begins with this line. `stellar-operator crd
--output json-schema` prints the file, and it is part of each release.

```yaml
# yaml-language-server: $schema=stellarnode.schema.json
```
";

/// A table, which documents all objects that have the same fields.
struct Section<'a> {
    /// Where the objects are, such as `spec.storage`.
    paths: Vec<String>,
    schema: &'a JSONSchemaProps,
}

/// Renders the whole page.
pub(super) fn page() -> String {
    let root = schema().unwrap_or_default();
    let mut sections = Vec::new();
    for (name, field) in root.properties.iter().flatten() {
        collect_sections(name.clone(), field, &mut sections);
    }

    let mut text = INTRODUCTION.to_owned();
    for rule in rule_messages(&root) {
        text += &format!("\n{rule}.\n");
    }
    for section in &sections {
        text += &section.render(&sections);
    }
    text
}

/// Adds sections for the object at `path` and for the objects nested in it.
fn collect_sections<'a>(path: String, schema: &'a JSONSchemaProps, sections: &mut Vec<Section<'a>>) {
    let (path, schema) = match &schema.items {
        Some(JSONSchemaPropsOrArray::Schema(item)) => (path + "[]", &**item),
        _ => (path, schema),
    };
    let Some(fields) = &schema.properties else {
        return;
    };

    if let Some(section) = sections
        .iter_mut()
        .find(|section| section.schema.properties == schema.properties)
    {
        section.paths.push(path);
        return;
    }

    sections.push(Section {
        paths: vec![path.clone()],
        schema,
    });
    for (name, field) in fields {
        if kubernetes_type(name).is_none() {
            collect_sections(format!("{path}.{name}"), field, sections);
        }
    }
}

/// Returns the Kubernetes type of a field, or of its items. A CRD's schema does not record type names.
fn kubernetes_type(field_name: &str) -> Option<&'static str> {
    match field_name {
        "affinity" => Some("Affinity"),
        "csi" => Some("CSIVolumeSource"),
        "env" => Some("EnvVar"),
        "imagePullSecrets" => Some("LocalObjectReference"),
        "liveness" | "readiness" | "startup" => Some("Probe"),
        "resources" | "helperResources" => Some("ResourceRequirements"),
        "tolerations" => Some("Toleration"),
        "topologySpreadConstraints" => Some("TopologySpreadConstraint"),
        _ => None,
    }
}

impl Section<'_> {
    fn heading(&self) -> String {
        self.paths.join(", ")
    }

    /// Returns the anchor that Markdown renderers generate for the heading.
    fn anchor(&self) -> String {
        let heading = self.heading().to_lowercase().replace(' ', "-");
        heading.chars().filter(|c| c.is_alphanumeric() || *c == '-').collect()
    }

    fn is_required(&self, name: &str) -> bool {
        self.schema.required.iter().flatten().any(|required| required == name)
    }

    fn render(&self, sections: &[Section<'_>]) -> String {
        let mut text = format!("\n## {}\n\n", self.heading());
        // Objects that share a table have different descriptions, which appear in their parents' tables.
        if self.paths.len() == 1
            && let Some(description) = &self.schema.description
        {
            text += &format!("{}\n\n", table_cell(description));
        }

        text += "| field | type | default | description |\n|---|---|---|---|\n";
        let mut fields: Vec<_> = self.schema.properties.iter().flatten().collect();
        fields.sort_by_key(|(name, _)| !self.is_required(name));
        for (name, field) in fields {
            let default = match &field.default {
                Some(value) => format!("`{}`", value.0),
                None if self.is_required(name) => "required".to_owned(),
                None => String::new(),
            };
            let description = field.description.as_deref().unwrap_or_default();
            text += &format!(
                "| `{name}` | {} | {default} | {} |\n",
                describe_type(name, field, "", sections),
                table_cell(description)
            );
        }

        let rules: Vec<String> = rule_messages(self.schema).collect();
        if !rules.is_empty() {
            text += "\nThe API server also checks:\n\n";
        }
        for rule in rules {
            text += &format!("- {rule}\n");
        }
        text
    }
}

/// Describes a field's type and limits. `plural` is appended to the type name: `"s"` gives "list of strings".
fn describe_type(field_name: &str, schema: &JSONSchemaProps, plural: &str, sections: &[Section<'_>]) -> String {
    if let Some(type_name) = kubernetes_type(field_name)
        && schema.type_.as_deref() == Some("object")
    {
        return format!("[{type_name}{plural}]({KUBERNETES_REFERENCE}#{type_name})");
    }

    let type_text = match schema.type_.as_deref() {
        _ if schema.x_kubernetes_int_or_string == Some(true) => format!("integer{plural} or string{plural}"),
        _ if schema.enum_.is_some() => {
            let choices = schema.enum_.iter().flatten().filter_map(|choice| choice.0.as_str());
            choices
                .map(|choice| format!("`{choice}`"))
                .collect::<Vec<_>>()
                .join(" or ")
        }
        Some("array") => match &schema.items {
            Some(JSONSchemaPropsOrArray::Schema(item)) => {
                format!("list of {}", describe_type(field_name, item, "s", sections))
            }
            _ => "list".to_owned(),
        },
        Some("object") => match (&schema.properties, &schema.additional_properties) {
            (Some(fields), _) => {
                let section = sections
                    .iter()
                    .find(|section| section.schema.properties.as_ref() == Some(fields));
                let link = section.map_or_default(Section::anchor);
                format!("[object{plural}](#{link})")
            }
            (None, Some(JSONSchemaPropsOrBool::Schema(value))) => {
                format!("map of {}", describe_type(field_name, value, "s", sections))
            }
            _ => format!("object{plural}"),
        },
        Some(name) => format!("{name}{plural}"),
        None => "any".to_owned(),
    };

    let limits = [
        describe_range(schema.minimum, schema.maximum, ""),
        describe_range(to_float(schema.min_length), to_float(schema.max_length), " characters"),
        describe_range(to_float(schema.min_items), to_float(schema.max_items), " entries"),
        schema
            .pattern
            .as_ref()
            .map(|pattern| format!("matches `{}`", table_cell(pattern))),
    ];
    let limits: Vec<String> = limits.into_iter().flatten().collect();
    std::iter::once(type_text).chain(limits).collect::<Vec<_>>().join(", ")
}

fn to_float(number: Option<i64>) -> Option<f64> {
    number.map(|number| number as f64)
}

/// Describes the bounds of a number, or of a length if `unit` is not empty.
fn describe_range(min: Option<f64>, max: Option<f64>, unit: &str) -> Option<String> {
    let min = min.filter(|min| *min > -INT32_LIMIT);
    let max = max.filter(|max| *max < INT32_LIMIT);
    match (min, max) {
        (Some(1.0), None) if !unit.is_empty() => Some("not empty".to_owned()),
        (Some(min), Some(max)) => Some(format!("{min} to {max}{unit}")),
        (Some(min), None) => Some(format!("at least {min}{unit}")),
        (None, Some(max)) => Some(format!("at most {max}{unit}")),
        (None, None) => None,
    }
}

/// Returns the messages of the CEL rules on an object, and on those of its fields that have no fields or items.
fn rule_messages(schema: &JSONSchemaProps) -> impl Iterator<Item = String> {
    let fields = schema.properties.iter().flatten().map(|(_, field)| field);
    let scalar_fields = fields.filter(|field| field.properties.is_none() && field.items.is_none());
    let rules = std::iter::once(schema)
        .chain(scalar_fields)
        .flat_map(|schema| schema.x_kubernetes_validations.iter().flatten());
    rules.filter_map(|rule| rule.message.as_deref().map(table_cell))
}

/// Returns the first paragraph of a text, escaped for a Markdown table.
fn table_cell(text: &str) -> String {
    let first = text.split("\n\n").next().unwrap_or_default();
    first.replace('\n', " ").replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_types_get_a_link_instead_of_a_table() {
        let page = page();

        assert!(page.contains(&format!("| `env` | list of [EnvVars]({KUBERNETES_REFERENCE}#EnvVar) |")));
        assert!(page.contains(&format!("| `startup` | [Probe]({KUBERNETES_REFERENCE}#Probe) |")));
        assert!(!page.contains("## spec.env"));
        assert!(page.contains("\n## spec.validatorConfig.database.secretKeyRef\n"));
        assert!(!page.contains("](#)"), "an object has neither a table nor a link");
    }
}
