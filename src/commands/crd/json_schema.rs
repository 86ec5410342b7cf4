//! Converts the CRD's OpenAPI schema into a JSON Schema, which editors use to complete and check manifests.
//!
//! Unknown fields are forbidden, so that an editor marks a misspelt field that the API server would silently drop.

use kube::Resource as _;
use serde_json::{Map, Value, json};

use crate::crd::{StellarNode, schema};

/// Returns the schema of a whole StellarNode manifest.
pub(super) fn stellar_node() -> Result<Value, serde_json::Error> {
    let mut node = serde_json::to_value(schema())?;
    translate(&mut node);

    // The API server adds these fields to the schema of every CRD.
    node["properties"]["apiVersion"] = json!({ "type": "string", "enum": [StellarNode::api_version(&())] });
    node["properties"]["kind"] = json!({ "type": "string", "enum": [StellarNode::kind(&())] });
    node["properties"]["metadata"] = json!({ "type": "object" });
    node["required"] = json!(["apiVersion", "kind", "metadata", "spec"]);
    node["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    Ok(node)
}

/// Recursively replaces Kubernetes and OpenAPI keywords with their JSON Schema equivalents.
fn translate(schema: &mut Value) {
    let Value::Object(schema) = schema else {
        return;
    };
    let allows_unknown_fields = is_enabled(schema, "x-kubernetes-preserve-unknown-fields");

    if is_enabled(schema, "x-kubernetes-int-or-string") {
        schema.insert("type".to_owned(), json!(["integer", "string"]));
    }
    if is_enabled(schema, "nullable") {
        allow_null(schema);
    }

    // The formats `int32` and `int64` exist only in OpenAPI, and the bounds already express them.
    schema.retain(|keyword, value| {
        let is_int = keyword == "format" && value.as_str().is_some_and(|format| format.starts_with("int"));
        !(is_int || keyword == "nullable" || keyword.starts_with("x-kubernetes-"))
    });
    if !allows_unknown_fields && schema.contains_key("properties") {
        schema.insert("additionalProperties".to_owned(), Value::Bool(false));
    }

    for keyword in ["items", "additionalProperties"] {
        if let Some(nested) = schema.get_mut(keyword) {
            translate(nested);
        }
    }
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.values_mut().for_each(translate);
    }
}

fn is_enabled(schema: &Map<String, Value>, keyword: &str) -> bool {
    schema.get(keyword) == Some(&Value::Bool(true))
}

/// Adds null to the schema's `type` and `enum`.
fn allow_null(schema: &mut Map<String, Value>) {
    if let Some(types) = schema.get_mut("type") {
        let mut allowed = match types.take() {
            Value::Array(allowed) => allowed,
            single => vec![single],
        };
        allowed.push(json!("null"));
        *types = Value::Array(allowed);
    }
    if let Some(Value::Array(choices)) = schema.get_mut("enum") {
        choices.push(Value::Null);
    }
}
