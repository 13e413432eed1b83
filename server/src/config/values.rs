//! Merges flag values from the command line, the environment and a config file.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use serde_json::Value as Json;

use super::flags::{self, FLAGS, Flag, Group, ValueType};
use super::{ConfigError, ConfigWarning, Environment, syntax};

/// The flags that are set, by name.
#[derive(Debug, Default)]
pub(super) struct Values(HashMap<&'static str, Setting>);

#[derive(Debug)]
struct Setting {
    value: String,
    /// Where the value was set: `--name`, `ETCD_NAME` or `"name" in file`.
    origin: String,
}

impl Values {
    /// Validates and sets a flag. The last value wins, except that the Kubernetes API's lists append.
    pub(super) fn set(
        &mut self,
        flag: &Flag,
        mut value: String,
        origin: String,
    ) -> Result<(), ConfigError> {
        if let Err(expected) = syntax::check(flag.value_type, &value) {
            return Err(ConfigError::InvalidValue {
                origin,
                value,
                expected,
            });
        }
        if let Some(earlier) = self.0.get(flag.name)
            && (flag.group, flag.value_type) == (Group::Api, ValueType::List)
        {
            value = format!("{},{value}", earlier.value);
        }
        self.0.insert(flag.name, Setting { value, origin });
        Ok(())
    }

    /// Reads `ETCD_*` variables for the flags that are still unset. Returns warnings about unknown and shadowed ones.
    pub(super) fn read_environment(
        &mut self,
        environment: &Environment,
    ) -> Result<Vec<ConfigWarning>, ConfigError> {
        let mut warnings = Vec::new();
        for (variable, value) in environment {
            let variable = variable.to_string_lossy().into_owned();
            let Some(name) = variable.strip_prefix("ETCD_") else {
                continue;
            };
            // Container images set ETCD_VERSION to describe their content, not to request `--version`.
            let flag = flags::find(&name.to_lowercase().replace('_', "-"));
            let Some(flag) = flag.filter(|flag| flag.name != "version") else {
                warnings.push(ConfigWarning::UnknownVariable(variable));
                continue;
            };
            match value.to_str() {
                None => {
                    return Err(ConfigError::InvalidValue {
                        origin: variable,
                        value: value.to_string_lossy().into_owned(),
                        expected: "valid UTF-8".to_owned(),
                    });
                }
                Some("") => {}
                Some(_) if self.is_set(flag.name) => {
                    warnings.push(ConfigWarning::ShadowedVariable(variable));
                }
                Some(value) => self.set(flag, value.to_owned(), variable)?,
            }
        }
        warnings.sort();
        Ok(warnings)
    }

    /// Reads the `HOLDFAST_*` variable of a flag, unless the flag is set.
    pub(super) fn read_holdfast_variable(
        &mut self,
        name: &str,
        environment: &Environment,
    ) -> Result<(), ConfigError> {
        let variable = flags::variable_name(name).replacen("ETCD_", "HOLDFAST_", 1);
        match super::lookup_variable(environment, &variable) {
            Some(value) if !self.is_set(name) => self.set(
                known_flag(name),
                value.to_string_lossy().into_owned(),
                variable,
            ),
            _ => Ok(()),
        }
    }

    /// Reads a YAML or JSON config file whose keys are flag names.
    pub(super) fn from_file(path: &Path) -> Result<Self, ConfigError> {
        let error = |reason| ConfigError::File {
            path: path.to_owned(),
            reason,
        };
        let mut values = Self::default();
        for (name, entry) in file_entries(path).map_err(error)? {
            let flag = flags::find(&name).ok_or_else(|| error(unknown_key(&name)))?;
            let value = match (&entry, flag.value_type) {
                (Json::Null, _) => continue,
                // etcd's files store durations in nanoseconds.
                (Json::Number(number), ValueType::Duration) => format!("{number}ns"),
                (Json::String(value), _) => value.clone(),
                // YAML reads `no` as false and `1.10` as 1.1, so the original text is lost.
                (_, ValueType::Str) if entry.is_boolean() || entry.is_f64() => {
                    return Err(error(format!(
                        "{name:?}: expected a string; put the value in quotes"
                    )));
                }
                (Json::Bool(_) | Json::Number(_), _) => entry.to_string(),
                (Json::Array(items), ValueType::List) => {
                    let items: Option<Vec<_>> = items.iter().map(Json::as_str).collect();
                    items
                        .ok_or_else(|| error(format!("{name:?}: expected a list of strings")))?
                        .join(",")
                }
                _ => return Err(error(format!("{name:?}: expected a scalar value"))),
            };
            values.set(flag, value, format!("{name:?} in {}", path.display()))?;
        }
        Ok(values)
    }

    /// Returns the flags that differ from their defaults, each with its origin.
    pub(super) fn changed(&self) -> impl Iterator<Item = (&'static Flag, &str)> {
        FLAGS.iter().filter_map(|flag| {
            let setting = self.0.get(flag.name)?;
            (!is_default(flag, &setting.value)).then_some((flag, setting.origin.as_str()))
        })
    }

    /// Adds the flags of `defaults` that are not set.
    pub(super) fn fill_from(&mut self, defaults: Self) {
        for (name, setting) in defaults.0 {
            self.0.entry(name).or_insert(setting);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.0.contains_key(known_flag(name).name)
    }

    /// Returns where the flag was set, for messages.
    pub(super) fn origin(&self, name: &str) -> String {
        let setting = self.0.get(name);
        setting.map_or_else(|| format!("--{name}"), |setting| setting.origin.clone())
    }

    /// Returns the flag's unparsed value, or its default.
    pub(super) fn string(&self, name: &str) -> &str {
        let setting = self.0.get(name);
        setting.map_or(known_flag(name).default, |setting| &setting.value)
    }

    pub(super) fn boolean(&self, name: &str) -> bool {
        syntax::parse_bool(self.string(name)).expect("validated when it was set")
    }

    /// Returns an integer flag. Its range in the flag table must fit in `T`.
    pub(super) fn number<T: TryFrom<i64>>(&self, name: &str) -> T {
        let number: Option<i64> = self.string(name).parse().ok();
        number
            .and_then(|number| T::try_from(number).ok())
            .expect("validated when it was set")
    }

    pub(super) fn duration(&self, name: &str) -> Duration {
        syntax::parse_duration(self.string(name)).expect("validated when it was set")
    }

    /// Returns a size flag in bytes.
    pub(super) fn size(&self, name: &str) -> u64 {
        syntax::parse_size(self.string(name)).expect("validated when it was set")
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        syntax::parse_list(self.string(name))
    }
}

/// Looks up a flag whose name is hard-coded.
pub(super) fn known_flag(name: &str) -> &'static Flag {
    flags::find(name).expect("the flag is in the table")
}

/// Returns the entries of a config file, with the keys of the two TLS sections mapped to flag names.
fn file_entries(path: &Path) -> Result<Vec<(String, Json)>, String> {
    let content = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    let document = match serde_saphyr::from_str(&content) {
        Ok(Json::Object(document)) => document,
        // The file is empty or has only comments.
        Ok(Json::Null) => return Ok(Vec::new()),
        Ok(_) => return Err("expected keys that are flag names, as in name: one".to_owned()),
        Err(error) => return Err(format!("neither YAML nor JSON: {error}")),
    };
    let mut entries = Vec::new();
    for (key, entry) in document {
        match (key.strip_suffix("-transport-security"), entry) {
            (Some(side @ ("client" | "peer")), Json::Object(section)) => {
                for (key, entry) in section {
                    let name = match (side, key.as_str()) {
                        (_, "allowed-cn" | "allowed-hostname") => format!("{side}-cert-{key}"),
                        // A client's address is never checked against its certificate.
                        ("client", "skip-client-san-verification") => continue,
                        ("client", _) if flags::find(&key).is_some() => key,
                        _ => format!("{side}-{key}"),
                    };
                    entries.push((name, entry));
                }
            }
            // All lines of the section are commented out.
            (Some("client" | "peer"), Json::Null) => {}
            (_, entry) => entries.push((key, entry)),
        }
    }
    Ok(entries)
}

/// Formats the error for an unknown key, and suggests the most similar flag.
pub(super) fn unknown_key(key: &str) -> String {
    const MIN_SIMILARITY: f64 = 0.8;
    let candidates = FLAGS.iter().filter(|flag| flag.group != Group::Legacy);
    let best = candidates
        .map(|flag| (strsim::jaro(key, flag.name), flag.name))
        .max_by(|a, b| a.0.total_cmp(&b.0));
    match best {
        Some((similarity, name)) if similarity >= MIN_SIMILARITY => {
            format!("unknown key {key:?}; did you mean {name:?}?")
        }
        _ => format!("unknown key {key:?}"),
    }
}

/// Returns whether a value is equivalent to the flag's default.
fn is_default(flag: &Flag, value: &str) -> bool {
    use syntax::{parse_bool, parse_duration, parse_list, parse_size};
    match flag.value_type {
        ValueType::Bool => parse_bool(value) == parse_bool(flag.default),
        ValueType::Duration => parse_duration(value) == parse_duration(flag.default),
        ValueType::Size => parse_size(value) == parse_size(flag.default),
        ValueType::List => parse_list(value) == parse_list(flag.default) || value.is_empty(),
        ValueType::Int(..) | ValueType::Str | ValueType::Choice(_) => value == flag.default,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_is_unique_has_a_valid_default_and_a_known_variable() {
        for flag in FLAGS {
            let name = flag.name;
            assert_eq!(
                FLAGS.iter().filter(|other| other.name == name).count(),
                1,
                "--{name}"
            );
            assert_eq!(
                syntax::check(flag.value_type, flag.default),
                Ok(()),
                "--{name}"
            );
            let environment = [(flags::variable_name(name).into(), flag.default.into())];
            let warnings = Values::default().read_environment(&environment).unwrap();
            assert_eq!(warnings.is_empty(), name != "version", "--{name}");
        }
    }
}
