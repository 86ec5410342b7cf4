//! Reads a `stellar-core.cfg` or a `stellar.toml` (SEP-1), for `import` and for `init --trust`. Pure.

use axum::http::Uri;
use toml::{Table, Value};

use super::input::{Input, InputError};
use crate::core_config::{self, Keys, Seed, imported, parse_untrusted};
use crate::util::text::plain;

/// Keys that only a stellar.toml has.
const OF_SEP_1: [&str; 5] = ["DOCUMENTATION", "ACCOUNTS", "PRINCIPALS", "CURRENCIES", "VERSION"];
/// The keys of its validators, each with its name in a config. Of two for one name, the first counts.
const OF_VALIDATOR: [(&str, &str); 5] = [
    ("ALIAS", "NAME"),
    ("DISPLAY_NAME", "NAME"),
    ("PUBLIC_KEY", "PUBLIC_KEY"),
    ("HOST", "ADDRESS"),
    ("HISTORY", "HISTORY"),
];

/// A config whose keys and entries are each valid.
#[derive(Debug)]
pub(crate) struct ConfigFile {
    pub(crate) input: Input,
    /// With the keys of a `stellar-core.cfg`, whichever the file was.
    pub(crate) table: Table,
    /// Whether the file was a stellar.toml.
    pub(crate) is_stellar_toml: bool,
    /// What the reader changed or left out.
    pub(crate) notes: Vec<String>,
}

impl ConfigFile {
    pub(crate) fn read(input: Input, version: Keys) -> Result<Self, InputError> {
        let (what, line) = match input.lines_before {
            0 => ("it", None),
            _ => ("the config that begins here", Some(1)),
        };
        let table = parse_untrusted(what, &input.text).map_err(|error| input.error(line, error.to_string()))?;
        let is_of_sep_1 =
            |entry: &Value| entry.get("HOME_DOMAIN").is_none() && entry.get("ALIAS").or(entry.get("HOST")).is_some();
        let is_published = OF_SEP_1.iter().any(|key| table.contains_key(*key))
            || entries(&table, "VALIDATORS").iter().any(is_of_sep_1);
        let mut file = Self {
            input,
            table,
            is_stellar_toml: is_published,
            notes: Vec::new(),
        };
        if is_published {
            file.translate()?;
        }
        file.refuse_unfit_texts()?;
        file.make_commands()?;
        match imported::first_problem(&file.table, version) {
            Some(fault) => Err(file.error(fault.key, fault.entry, fault.message)),
            None => Ok(file),
        }
    }

    /// An error at the line of a key, or of an entry of its list.
    pub(crate) fn error(&self, key: &str, entry: Option<usize>, message: impl Into<String>) -> InputError {
        self.input
            .error(imported::find_line(&self.input.text, key, entry), message)
    }

    /// The value of a key; `None` for an empty one.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.table.get(key)?.as_str().filter(|text| !text.is_empty())
    }

    pub(super) fn seed(&self) -> Option<Seed> {
        Seed::parse(seed_and_name(self.text("NODE_SEED")?).0).ok()
    }

    /// Turns a stellar.toml into the config of a node that trusts its validators.
    fn translate(&mut self) -> Result<(), InputError> {
        let is_misspelt = |key: &&String| *key != "VALIDATORS" && self.table[*key].get(0).is_some_and(is_validator);
        if let Some(key) = self.table.keys().find(is_misspelt) {
            return Err(self.error(
                key,
                None,
                format!("a stellar.toml has no [[{key}]]: write [[VALIDATORS]]"),
            ));
        }
        let url = self
            .table
            .get("DOCUMENTATION")
            .and_then(|table| string_field(table, "ORG_URL"));
        let domain = url.and_then(|url| Some(url.parse::<Uri>().ok()?.host()?.to_ascii_lowercase()));
        let domain = domain.ok_or_else(|| {
            let message =
                "it is a stellar.toml that names no domain: add [DOCUMENTATION] with ORG_URL=\"https://DOMAIN\"";
            self.error("DOCUMENTATION", None, message)
        })?;
        let all = entries(&self.table, "VALIDATORS").iter().enumerate();
        let validators = all.map(|(place, entry)| self.translate_entry(place, entry, &domain));
        let validators = validators.collect::<Result<Vec<_>, _>>()?;
        if validators.is_empty() {
            return Err(self.error(
                "VALIDATORS",
                None,
                "it is a stellar.toml without [[VALIDATORS]]: leave it out",
            ));
        }
        // stellar-core's conditions for a high quality.
        let is_high = validators.len() >= 3 && validators.iter().all(|entry| entry.contains_key("HISTORY"));
        let quality = if is_high { "HIGH" } else { "MEDIUM" };
        self.table.extend(
            toml::toml! { VALIDATORS = validators HOME_DOMAINS = [{ HOME_DOMAIN = domain, QUALITY = quality }] },
        );
        self.table
            .retain(|key, _| ["NETWORK_PASSPHRASE", "HOME_DOMAINS", "VALIDATORS"].contains(&key));
        self.notes
            .push("it is a stellar.toml, of which only VALIDATORS, ORG_URL and the network count".to_owned());
        Ok(())
    }

    fn translate_entry(&self, place: usize, entry: &Value, domain: &str) -> Result<Table, InputError> {
        let is_known = |key: &str| OF_VALIDATOR.iter().any(|(known, _)| key == *known);
        if let Some((key, _)) = entry.as_table().into_iter().flatten().find(|(key, _)| !is_known(key)) {
            let known = OF_VALIDATOR.map(|(known, _)| known).join(", ");
            let message = format!("[[VALIDATORS]] of a stellar.toml has no key {key:?}: it takes {known}");
            return Err(self.error("VALIDATORS", Some(place), message));
        }
        let mut translated = Table::new();
        for (from, to) in OF_VALIDATOR {
            if let Some(value) = entry.get(from).filter(|value| value.as_str() != Some("")) {
                translated.entry(to).or_insert(value.clone());
            }
        }
        translated
            .entry("NAME")
            .or_insert(format!("{domain}-{}", place + 1).into());
        translated.insert("HOME_DOMAIN".to_owned(), domain.into());
        Ok(translated)
    }

    /// The texts are committed, and YAML ends a line at some invisible characters.
    fn refuse_unfit_texts(&self) -> Result<(), InputError> {
        let mut public = self.table.iter().filter(|(key, _)| *key != "NODE_SEED");
        let Some((key, value)) = public.find(|(_, value)| is_unfit(value)) else {
            return Ok(());
        };
        let entry = value.as_array().and_then(|entries| entries.iter().position(is_unfit));
        let message =
            format!("{key} has a secret seed, an invisible character, or one that was not saved as UTF-8: remove that");
        Err(self.error(key, entry, message))
    }

    /// Turns the URL of an archive into the command that stellar-core needs.
    fn make_commands(&mut self) -> Result<(), InputError> {
        let (mut table, mut count) = (self.table.clone(), 0);
        for (key, entry, command) in commands(&mut table) {
            let url = command.trim().trim_end_matches('/');
            if url.contains(' ') || !url.contains("://") {
                continue;
            }
            if core_config::archive_problem(url).is_some() {
                return Err(self.error(
                    key,
                    entry,
                    "an archive is a URL: write a command that copies {0} to {1}",
                ));
            }
            (*command, count) = (format!("curl -sf {url}/{{0}} -o {{1}}"), count + 1);
        }
        self.table = table;
        if count > 0 && !self.is_stellar_toml {
            self.notes.push(format!(
                "each archive that was a URL is now a command of curl ({count} in all)"
            ));
        }
        Ok(())
    }
}

/// The two words of `NODE_SEED` that stellar-core reads (`parseNodeID`).
pub(super) fn seed_and_name(text: &str) -> (&str, Option<&str>) {
    let mut words = text.split_whitespace();
    (words.next().unwrap_or_default(), words.next())
}

/// The commands that read archives, each with its key and the number of its entry.
fn commands(config: &mut Table) -> Vec<(&'static str, Option<usize>, &mut String)> {
    let mut found = Vec::new();
    for (key, value) in config.iter_mut() {
        match (key.as_str(), value) {
            ("VALIDATORS", Value::Array(all)) => {
                let all = all.iter_mut().enumerate();
                found.extend(all.map(|(place, entry)| ("VALIDATORS", Some(place), entry.get_mut("HISTORY"))));
            }
            ("HISTORY", Value::Table(all)) => {
                found.extend(
                    all.iter_mut()
                        .map(|(_, archive)| ("HISTORY", None, archive.get_mut("get"))),
                );
            }
            _ => {}
        }
    }
    let texts = found.into_iter().filter_map(|(key, entry, value)| match value {
        Some(Value::String(command)) => Some((key, entry, command)),
        _ => None,
    });
    texts.collect()
}

fn is_validator(entry: &Value) -> bool {
    entry.get("PUBLIC_KEY").is_some()
}

fn is_unfit(value: &Value) -> bool {
    let is_bad =
        |text: &str| text.contains(char::REPLACEMENT_CHARACTER) || text.split('\t').any(|part| plain(part) != part);
    match value {
        Value::String(text) => is_bad(text),
        Value::Array(items) => items.iter().any(is_unfit),
        Value::Table(table) => table.iter().any(|(key, value)| is_bad(key) || is_unfit(value)),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => false,
    }
}

/// The entries of a list.
pub(crate) fn entries<'a>(config: &'a Table, key: &str) -> &'a [Value] {
    config.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// A text of an entry; `None` for an empty one.
pub(crate) fn string_field<'a>(entry: &'a Value, key: &str) -> Option<&'a str> {
    entry.get(key)?.as_str().filter(|text| !text.is_empty())
}

/// Adds an entry to a list that lacks it.
pub(crate) fn add_entry(config: &mut Table, key: &str, entry: Value) {
    if let Value::Array(all) = config.entry(key).or_insert(Value::Array(Vec::new()))
        && !all.contains(&entry)
    {
        all.push(entry);
    }
}
