//! Reads a `stellar.toml` (SEP-1), the file in which an organisation lists its validators.
//!
//! The file comes from someone else, so every value that is read here is also validated. The rest of the file, such as
//! its currencies, is ignored.

use axum::http::Uri;
use toml::{Table, Value};

use super::archive_urls::command_port_problem;
use super::document::get_non_empty_str;
use super::imported::LocatedProblem;
use super::quorum::key_problem;
use super::{address, archive_problem};
use crate::kubernetes::names::edit_distance;
use crate::util::passwords::has_password;
use crate::util::seeds::has_seed;

const VALIDATORS: &str = "VALIDATORS";

/// The keys that SEP-1 defines for a validator.
const VALIDATOR_KEYS: [&str; 5] = ["ALIAS", "DISPLAY_NAME", "PUBLIC_KEY", "HOST", "HISTORY"];

/// What a `stellar.toml` says about its organisation's validators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StellarToml {
    pub(crate) passphrase: Option<String>,
    /// The host of `ORG_URL`, in lower case.
    pub(crate) domain: Option<String>,
    pub(crate) validators: Vec<ListedValidator>,
}

/// A `[[VALIDATORS]]` entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedValidator {
    /// `ALIAS`, or else `DISPLAY_NAME`. It can be any text, and need not be unique.
    pub(crate) name: Option<String>,
    pub(crate) key: String,
    pub(crate) host: Option<String>,
    /// The URL of the archive, without a final slash.
    pub(crate) archive: Option<String>,
}

impl StellarToml {
    /// The message for a file whose domain is needed, but missing.
    pub(crate) const NO_DOMAIN: &str =
        "the file is a stellar.toml that names no domain: add [DOCUMENTATION] with ORG_URL=\"https://DOMAIN\"";

    pub(crate) fn from_table(table: &Table) -> Result<Self, LocatedProblem<'_>> {
        let has_validator = |value: &Value| value.get(0).is_some_and(|entry| entry.get("PUBLIC_KEY").is_some());
        if let Some((key, _)) = table
            .iter()
            .find(|(key, value)| *key != VALIDATORS && has_validator(value))
        {
            return Err(LocatedProblem {
                key,
                entry: None,
                message: format!("a stellar.toml has no [[{key}]]: rename the table to [[VALIDATORS]]"),
            });
        }

        let mut validators = Vec::new();
        let entries = table.get(VALIDATORS).and_then(Value::as_array).into_iter().flatten();
        for (index, entry) in entries.enumerate() {
            validators.push(ListedValidator::from_entry(entry).map_err(|message| LocatedProblem {
                key: VALIDATORS,
                entry: Some(index),
                message,
            })?);
        }

        let url = table
            .get("DOCUMENTATION")
            .and_then(|table| table.get("ORG_URL")?.as_str());
        Ok(Self {
            passphrase: get_non_empty_str(table, "NETWORK_PASSPHRASE").map(str::to_owned),
            domain: url.and_then(|url| Some(url.trim().parse::<Uri>().ok()?.host()?.to_ascii_lowercase())),
            validators,
        })
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.validators.iter().map(|validator| validator.key.as_str())
    }
}

impl ListedValidator {
    fn from_entry(entry: &Value) -> Result<Self, String> {
        let entry = entry
            .as_table()
            .ok_or("VALIDATORS is a list of values: define each validator as a table under [[VALIDATORS]]")?;
        if let Some(problem) = entry.iter().find_map(|(key, value)| field_problem(entry, key, value)) {
            return Err(problem);
        }

        let text = |key| {
            get_non_empty_str(entry, key)
                .map(str::trim)
                .filter(|text| !text.is_empty())
        };
        let key = text("PUBLIC_KEY").ok_or("the validator has no PUBLIC_KEY: add it, or remove the entry")?;
        if let Some(problem) = key_problem(key) {
            return Err(format!("PUBLIC_KEY: {problem}"));
        }
        if let Some(problem) = text("HOST").and_then(address::problem) {
            return Err(format!("HOST: {problem}"));
        }
        if let Some(problem) = text("HISTORY").and_then(history_problem) {
            return Err(format!("HISTORY: {problem}"));
        }

        Ok(Self {
            name: text("ALIAS").or(text("DISPLAY_NAME")).map(str::to_owned),
            key: key.to_owned(),
            host: text("HOST").map(str::to_owned),
            archive: text("HISTORY").map(archive_url).map(str::to_owned),
        })
    }

    /// Returns the port of `HOST`, which may be the default.
    pub(crate) fn peer_port(&self) -> Option<u16> {
        self.host.as_deref().map(|host| address::normal_form(host).1)
    }

    /// Returns `true` if `HOST` is that address, however either is spelt.
    pub(crate) fn has_address(&self, other: &str) -> bool {
        let host = self.host.as_deref();
        host.is_some_and(|host| address::normal_form(host) == address::normal_form(other))
    }
}

/// Accepts a key that SEP-1 does not define, unless it is a misspelling that would lose a value.
fn field_problem(entry: &Table, key: &str, value: &Value) -> Option<String> {
    if VALIDATOR_KEYS.contains(&key) {
        return (!value.is_str()).then(|| format!("{key} is not a string: put its value in double quotes"));
    }

    let upper_case = key.to_ascii_uppercase();
    let intended = VALIDATOR_KEYS
        .into_iter()
        .find(|known| !entry.contains_key(*known) && edit_distance(&upper_case, known, 2).is_some())?;
    Some(format!(
        "[[VALIDATORS]] of a stellar.toml has no key {key:?}: rename it to {intended}"
    ))
}

/// Returns `true` if a key or a value has a seed. TOML's escapes can hide one from a search of the file's text.
pub(crate) fn has_decoded_seed(table: &Table) -> bool {
    has_seed(&table.to_string())
}

fn history_problem(history: &str) -> Option<String> {
    let url = archive_url(history);

    // This comes first, because the other messages quote the URL. A user name alone is often a token.
    let authority = url.split('/').filter(|part| !part.is_empty()).nth(1);
    if has_password(history) || authority.is_some_and(|authority| authority.contains('@')) {
        let message = "the value seems to hold a password, which the manifests would expose: use a URL without one";
        return Some(message.to_owned());
    }
    archive_problem(url).or_else(|| command_port_problem(url))
}

/// Returns the URL in `HISTORY`. Some files have a download command there, which must never be run.
pub(crate) fn archive_url(history: &str) -> &str {
    let mut words = history.split_ascii_whitespace();
    let url = words.find_map(|word| word.strip_suffix("/{0}")).unwrap_or(history);
    url.trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::public_key;
    use crate::core_config::parse_untrusted;

    fn read_entry(fields: &str) -> Result<ListedValidator, String> {
        let text = format!("[[VALIDATORS]]\nPUBLIC_KEY='{}'\n{fields}", public_key(1));
        let table = parse_untrusted("the file", &text).map_err(|error| error.to_string())?;
        let mut file = StellarToml::from_table(&table).map_err(|problem| problem.message)?;
        Ok(file.validators.remove(0))
    }

    #[test]
    fn history_gives_a_url_and_never_a_command() {
        for (history, expected) in [
            ("https://h.example/1/", Some("https://h.example/1")),
            (" http://h.example:11629 ", Some("http://h.example:11629")),
            ("curl -sf https://h.example/1/{0} -o {1}", Some("https://h.example/1")),
            ("sh -c evil https://h.example/{0} {1}", Some("https://h.example")),
            ("cp /etc/stellar/{0} {1}", None),
            ("https://h.example -T /etc/passwd", None),
            ("file:///data", None),
        ] {
            let result = read_entry(&format!("HISTORY='{history}'"));

            assert_eq!(
                result.ok().and_then(|entry| entry.archive).as_deref(),
                expected,
                "{history}"
            );
        }
    }

    #[test]
    fn history_neither_reaches_the_command_port_nor_has_a_password() {
        for (history, expected) in [
            ("http://localhost:11626/info%3Fa=", "command port"),
            ("http://h.example:11626", "command port"),
            ("http://h.example:011626/", "command port"),
            ("http:///h.example:11626/", "command port"),
            ("curl -sf http://h.example:11626/{0} -o {1}", "command port"),
            ("http://h.example/info%3fa=", "command port"),
            ("http://u:hunter2@h.example/", "password"),
            ("http://u:hunter2!@h.example/", "password"),
            ("https://hunter2@h.example/", "password"),
            ("curl -u u:hunter2 https://h.example/{0} -o {1}", "password"),
        ] {
            let message = read_entry(&format!("HISTORY='{history}'")).expect_err(history);

            assert!(message.contains(expected), "{history}: {message}");
            assert!(!message.contains("hunter2"), "{history}: {message}");
        }
        read_entry("HISTORY='https://h.example:1162/a%20b'").unwrap();
        read_entry("HISTORY='https://h.example/@c'").unwrap();
    }

    #[test]
    fn further_keys_are_ignored_unless_they_are_misspelt() {
        for (fields, problem) in [
            ("DESCRIPTION='Frankfurt'\nNAME='a'\nPORT_OPEN=true", None),
            ("HOST='a.example'\nPORT=11625", None),
            ("HOST=''\nHISTORY=''", None),
            ("HOTS='a.example'", Some("rename it to HOST")),
            ("history='https://a.example'", Some("rename it to HISTORY")),
            ("HOST=1", Some("not a string")),
            ("HOST='a.example b.example'", Some("several addresses")),
        ] {
            match (read_entry(fields), problem) {
                (Ok(_), None) => {}
                (Err(message), Some(problem)) if message.contains(problem) => {}
                (result, _) => panic!("{fields}: {result:?}"),
            }
        }
    }
}
