//! Reads manifests from files, directories and kustomizations, accepting the same input as kubectl.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_saphyr::budget::BudgetBreach;

use super::CheckError;
use crate::core_config;
use crate::util::text::without_seeds;
use crate::util::yaml;
use crate::webhook::wire::strict_json::Strict;

const MAX_FILE_BYTES: u64 = 64 << 20;
/// The limit on YAML keys and values in a file. Each takes about 15 bytes as text, and ten times that when parsed.
const MAX_VALUES: usize = 2_000_000;
const MAX_DEPTH: usize = 64;
const MAX_ALIASES: usize = 50_000;
/// The files of a directory that kubectl reads (`FileExtensions` of cli-runtime).
const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];
/// The files that make a directory a kustomization (`RecognizedKustomizationFileNames` of kustomize).
pub(crate) const KUSTOMIZATION_FILES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Expands a command-line argument: a file yields itself, and a directory the manifests directly in it.
pub(super) fn list_files(path: &Path) -> Result<Vec<PathBuf>, CheckError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let entries = fs::read_dir(path).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = entries.map_err(|source| CheckError::Read {
        file: path.display().to_string(),
        source,
    })?;
    let has_overlays = files.iter().any(|file| find_kustomization(file).is_some());
    files.retain(|file| is_manifest_file(file));
    files.sort();

    let problem = if find_kustomization(path).is_some() {
        "the directory is a kustomization: add -k, or pipe `kubectl kustomize` into `stellar-operator check -`"
    } else if !files.is_empty() {
        return Ok(files);
    } else if has_overlays {
        "the subdirectories are kustomizations: add -k, and pass the subdirectories that you apply"
    } else {
        "the directory has no file that ends in .yaml, .yml or .json"
    };
    Err(read_error(path, problem))
}

fn is_manifest_file(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    !path.is_dir() && EXTENSIONS.iter().any(|known| extension == *known)
}

fn read_error(path: &Path, message: impl Into<String>) -> CheckError {
    CheckError::Read {
        file: path.display().to_string(),
        source: io::Error::other(message.into()),
    }
}

/// Returns the directory's kustomization file, if it has one.
pub(crate) fn find_kustomization(directory: &Path) -> Option<PathBuf> {
    let mut files = KUSTOMIZATION_FILES.iter().map(|name| directory.join(name));
    files.find(|file| file.is_file())
}

/// Runs `kubectl kustomize`, and returns the directory's name and the rendered manifests.
pub(super) fn render_kustomization(directory: &Path) -> Result<(String, String), CheckError> {
    // Only a local kustomization is passed on, because kubectl could interpret anything else as a URL.
    if find_kustomization(directory).is_none() {
        return Err(read_error(
            directory,
            "the directory has no kustomization.yaml: with -k, pass a directory that contains that file",
        ));
    }

    let output = Command::new("kubectl")
        .args(["kustomize", "--"])
        .arg(directory)
        .output()
        .map_err(|error| read_error(directory, format!("failed to run kubectl, which -k requires: {error}")))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        return Err(read_error(directory, without_seeds(stderr)));
    }

    let text = read_text(&*output.stdout, MAX_FILE_BYTES).map_err(|error| read_error(directory, error.to_string()))?;
    Ok((directory.display().to_string(), text))
}

/// Returns the name and the text of a file, or of standard input for `-`.
///
/// As in kubectl, a byte order mark can select UTF-16, and invalid UTF-8 is replaced with U+FFFD.
pub(crate) fn read(path: &Path) -> Result<(String, String), CheckError> {
    read_at_most(path, MAX_FILE_BYTES)
}

/// Like [`read`], but with the smaller size limit of a stellar-core config.
pub(crate) fn read_config(path: &Path) -> Result<(String, String), CheckError> {
    read_at_most(path, core_config::MAX_CONFIG_BYTES as u64)
}

pub(crate) fn read_at_most(path: &Path, limit: u64) -> Result<(String, String), CheckError> {
    let (file, text) = if path == Path::new("-") {
        ("standard input".to_owned(), read_text(io::stdin(), limit))
    } else {
        (
            path.display().to_string(),
            fs::File::open(path).and_then(|file| read_text(file, limit)),
        )
    };
    match text {
        Ok(text) => Ok((file, text)),
        Err(source) => Err(CheckError::Read { file, source }),
    }
}

fn read_text(source: impl Read, limit: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if source.take(limit.saturating_add(1)).read_to_end(&mut bytes)? as u64 > limit {
        return Err(io::Error::other(format!(
            "the input has more than {limit} bytes: use a smaller file"
        )));
    }
    Ok(encoding_rs::UTF_8.decode(&bytes).0.into_owned())
}

/// Parses a file as JSON or YAML, and returns its non-empty documents.
pub(crate) fn parse_documents(file: &str, text: &str) -> Result<Vec<Value>, CheckError> {
    // JSON is tried first, because a sequence of JSON objects is not valid YAML.
    let json = serde_json::Deserializer::from_str(text).into_iter::<Document<MAX_VALUES>>();
    if let Ok(documents) = json.map(|document| document.map(|Document(value)| value)).collect() {
        return Ok(documents);
    }

    // The default limits would reject valid input, such as a large chart or an anchor that a hundred objects use.
    let budget = serde_saphyr::budget! {
        max_nodes: MAX_VALUES,
        max_documents: MAX_VALUES,
        max_merge_keys: MAX_VALUES,
        max_events: usize::MAX,
        max_depth: MAX_DEPTH,
        max_aliases: MAX_ALIASES,
        max_anchors: MAX_ALIASES,
        enforce_alias_anchor_ratio: false,
    };
    // As for kubectl, `defaultMode: 0440` is octal.
    let options = serde_saphyr::options! { budget: budget, legacy_octal_numbers: true };
    let documents = yaml::from_documents(text, options);

    let file = file.to_owned();
    let documents: Vec<Document<{ usize::MAX }>> =
        documents.map_err(|error| match describe_exceeded_limit(&error) {
            Some(message) => CheckError::Read {
                file,
                source: io::Error::other(message),
            },
            None => CheckError::Parse {
                file,
                reason: describe_parse_error(&error, text),
            },
        })?;
    let values = documents.into_iter().map(|Document(value)| value);
    Ok(values.filter(|value| !value.is_null()).collect())
}

/// A document with at most `LIMIT` values and no duplicate key. Unlike `Value`, it accepts an integer of any size.
struct Document<const LIMIT: usize>(Value);

impl<'de, const LIMIT: usize> Deserialize<'de> for Document<LIMIT> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Strict(json) = Strict::<LIMIT>::deserialize(deserializer)?;
        Value::deserialize(&json).map(Self).map_err(serde::de::Error::custom)
    }
}

/// Returns a message if parsing failed because the file exceeds a limit.
fn describe_exceeded_limit(error: &serde_saphyr::Error) -> Option<String> {
    const EXPANSION: &str = "the file's aliases expand to too much data: use fewer aliases, or split the file";

    let breach = match error.original_error() {
        serde_saphyr::Error::Budget { breach, .. } => breach,
        serde_saphyr::Error::AliasReplayLimitExceeded { .. } => return Some(EXPANSION.to_owned()),
        _ => return None,
    };
    let (limit, detail) = match breach {
        BudgetBreach::Nodes { .. } | BudgetBreach::Documents { .. } => (MAX_VALUES, "keys and values: split the file"),
        BudgetBreach::Aliases { .. } | BudgetBreach::Anchors { .. } => {
            (MAX_ALIASES, "anchors or aliases: split the file")
        }
        BudgetBreach::Depth { .. } => (MAX_DEPTH, "levels of nesting: remove the deeply nested object"),
        // The file itself is within `MAX_FILE_BYTES`, so only aliases can make its text longer.
        BudgetBreach::ScalarBytes { .. }
        | BudgetBreach::RecordedAnchorEvents { .. }
        | BudgetBreach::RecordedAnchorBytes { .. } => return Some(EXPANSION.to_owned()),
        _ => return None,
    };
    Some(format!("the file has more than {limit} {detail}"))
}

/// Shortens a parser error by removing its source excerpt and its advice on parser options, and adds a hint.
fn describe_parse_error(error: &serde_saphyr::Error, text: &str) -> String {
    let message = error.to_string();
    let line = message.lines().next().unwrap_or_default();
    let line = line.strip_prefix("error: ").unwrap_or(line);
    // Advice on parser options starts with ", set ". The user cannot change those options.
    let line = line.split(", set ").next().unwrap_or_default();

    if matches!(error.original_error(), serde_saphyr::Error::NonFiniteFloat { .. }) {
        return format!("{line}; if this is text, put it in quotes");
    }
    if text.lines().any(|line| line.starts_with("NETWORK_PASSPHRASE")) {
        return format!(
            "{line}; if this is a stellar-core.cfg, convert it to manifests with `stellar-operator import`"
        );
    }
    if text.contains("{{") {
        return format!("{line}; if this is a Helm template, check the output of `helm template` instead");
    }
    line.to_owned()
}

/// Returns the items of a `List` or of a typed list such as `StellarNodeList`, or else the document itself.
pub(crate) fn flatten_list(mut document: Value) -> Vec<Value> {
    let is_list = document["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    match document.get_mut("items").map(Value::take) {
        Some(Value::Array(items)) if is_list => items,
        Some(Value::Null) if is_list => Vec::new(),
        Some(other) => {
            document["items"] = other;
            vec![document]
        }
        None => vec![document],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The expected values are those of `kubectl patch --local` 1.34.
    #[test]
    fn numbers_are_read_as_kubectl_reads_them() {
        for (text, expected) in [
            ("0440", json!(288)),
            ("0o755", json!(493)),
            ("0x1F", json!(31)),
            ("1_000", json!(1000)),
            ("0", json!(0)),
            ("0.5", json!(0.5)),
            ("'0440'", json!("0440")),
            ("12345e678", json!("12345e678")),
            ("18446744073709551615", json!(u64::MAX)),
            ("18446744073709551616", json!(1.844_674_407_370_955_2e19)),
            ("-9223372036854775809", json!(-9.223_372_036_854_776e18)),
        ] {
            let documents = parse_documents("a.yaml", &format!("a: {text}")).unwrap();

            assert_eq!(documents, [json!({ "a": expected })], "{text}");
        }
    }

    #[test]
    fn infinite_number_gets_advice() {
        let error = parse_documents("a.yaml", "a: .inf").unwrap_err();

        assert!(
            error.to_string().ends_with("if this is text, put it in quotes"),
            "{error}"
        );
    }

    #[test]
    fn aliases_that_expand_too_far_are_named_as_the_cause() {
        let text = "a: &a [one, two]\nb: &b [*a, *a, *a]\nc: &c [*b, *b, *b]\n";

        for budget in [
            serde_saphyr::budget! { max_recorded_anchor_events: 30 },
            serde_saphyr::budget! { max_total_scalar_bytes: 30 },
        ] {
            let options = serde_saphyr::options! { budget: budget };
            let error = serde_saphyr::from_multiple_with_options::<Value>(text, options).unwrap_err();

            let message = describe_exceeded_limit(&error).unwrap_or_default();

            assert!(message.contains("aliases expand"), "{error}");
        }
    }
}
