//! Overrides the keys of a configuration by environment variables: `STARLING_NODE_NAME` is
//! `node.name`.

use std::collections::BTreeMap;
use std::env;

use toml::{Table, Value};

use super::{Config, ConfigError};

impl Config {
    /// Returns the variables of this process that begin like those of a section. Not all of them
    /// need to name a key.
    pub fn variables() -> BTreeMap<String, String> {
        let sections = Self::default().table();
        let prefixes: Vec<_> = sections
            .keys()
            .map(|section| variable(&format!("{section}.")))
            .collect();
        let all = env::vars_os().filter_map(|(name, value)| {
            Some((
                name.into_string().ok()?,
                value.to_string_lossy().into_owned(),
            ))
        });
        all.filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)))
            .collect()
    }

    /// Returns the name of the variable of each key.
    pub fn variable_names() -> impl Iterator<Item = String> {
        let keys = Self::default().values().into_keys();
        keys.map(|key| variable(&key))
    }

    /// Applies the variables that name a key, and removes them from `variables`.
    ///
    /// # Errors
    /// If a value is invalid.
    pub fn with_variables(
        mut self,
        variables: &mut BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        for (path, old) in self.values() {
            let Some((name, text)) = variables.remove_entry(&variable(&path)) else {
                continue;
            };
            let (section, key) = path.split_once('.').unwrap_or_default();
            let mut table = self.table();
            table[section][key] = parse_like(&old, text);
            self = table.try_into().map_err(|error: toml::de::Error| {
                let reason = error.message().to_owned();
                ConfigError::Variable { name, reason }
            })?;
        }
        Ok(self)
    }

    /// Returns the value of each key, by names such as `node.zone`.
    pub fn values(&self) -> BTreeMap<String, Value> {
        let mut values = BTreeMap::new();
        for (section, keys) in self.table() {
            for (key, value) in keys.as_table().into_iter().flatten() {
                values.insert(format!("{section}.{key}"), value.clone());
            }
        }
        values
    }

    fn table(&self) -> Table {
        // Only a non-UTF-8 path fails to serialize, and no file or variable can produce one.
        Table::try_from(self).unwrap_or_default()
    }
}

fn variable(key: &str) -> String {
    format!("STARLING_{}", key.replace('.', "_").to_uppercase())
}

/// Parses `text` as the type of `old`. Text that does not parse stays a string.
fn parse_like(old: &Value, text: String) -> Value {
    let parsed = match old {
        Value::Integer(_) => text.parse().ok().map(Value::Integer),
        Value::Boolean(_) => text.parse().ok().map(Value::Boolean),
        Value::Array(_) => {
            let items = text
                .split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty());
            Some(Value::Array(items.map(Value::from).collect()))
        }
        _ => None,
    };
    parsed.unwrap_or(Value::String(text))
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, Config, Value, variable};

    const ODD: &str = "[node]\nname = \"7\"\nseeds = [\"a:1\", \"b:2\"]\nshards = \
        2\n[cluster]\nenforce_access = true\n[storage]\ncache = \"1234567B\"\n[limits]\ndrain = \
        \"1501ms\"\nevent_log = \"3GB\"\n";

    #[test]
    fn every_key_can_be_a_variable_and_the_others_keep_their_values() {
        let wanted = Config::from_toml(ODD).unwrap();
        let text = |value: &Value| {
            value.as_str().map_or_else(
                || value.to_string().replace(['[', ']', '"'], ""),
                str::to_owned,
            )
        };
        let mut all: BTreeMap<_, _> = wanted
            .values()
            .iter()
            .map(|(key, value)| (variable(key), text(value)))
            .collect();
        all.insert("STARLING_NODE_NMAE".to_owned(), String::new());
        assert_eq!(Config::default().with_variables(&mut all), Ok(wanted));
        assert_eq!(all.into_keys().collect::<Vec<_>>(), ["STARLING_NODE_NMAE"]);
    }

    #[test]
    fn an_invalid_value_is_refused_with_the_name_of_its_variable() {
        for (name, text) in [
            ("STARLING_NODE_WEIGHT", "much"),
            ("STARLING_NODE_SEEDS", "a:1,b:c"),
            ("STARLING_CLUSTER_ENFORCE_ACCESS", "yes"),
        ] {
            let mut variables = [(name.to_owned(), text.to_owned())].into();
            let error = Config::default()
                .with_variables(&mut variables)
                .unwrap_err();
            assert!(error.to_string().starts_with(name), "{error}");
        }
    }
}
