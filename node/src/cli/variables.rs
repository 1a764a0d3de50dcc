//! Finds `STARLING_` variables that are misspelled, and so have no effect.
//!
//! Not every unknown one is a mistake: Kubernetes sets variables that are named after services, and
//! scripts have their own. So a warning needs a known variable that was probably meant.

use std::collections::BTreeSet;
use std::env;

use clap::Command;
use strsim::damerau_levenshtein;

use runtime::config::Config;

/// Returns a warning for each misspelled variable of this process.
pub(super) fn warnings(definition: impl FnOnce() -> Command) -> Vec<String> {
    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let mut names: Vec<String> = names.filter(|name| name.starts_with(PREFIX)).collect();
    if names.iter().all(|name| name == "STARLING_URL") {
        return Vec::new();
    }
    // The commands that read a configuration check these themselves.
    let of_sections = Config::variables();
    names.retain(|name| !of_sections.contains_key(name));
    let known = known(&definition());
    let warning = |name: &String| {
        let meant = meant(name, &known)?;
        Some(format!(
            "warning: the variable {name} is ignored; did you mean {meant}?"
        ))
    };
    names.iter().filter_map(warning).collect()
}

/// Returns the variables of all options and of all keys of the configuration.
fn known(definition: &Command) -> BTreeSet<String> {
    let mut known: BTreeSet<String> = Config::variable_names().collect();
    // `lock` and the demo set all but the first, for other programs.
    let others = ["LOG", "FENCING_TOKEN", "GATEWAY_URL", "REDIS_URL", "TOKEN"];
    known.extend(others.map(|name| format!("{PREFIX}{name}")));
    let mut commands = vec![definition];
    while let Some(command) = commands.pop() {
        let names = command
            .get_arguments()
            .filter_map(|option| option.get_env()?.to_str());
        known.extend(names.map(str::to_owned));
        commands.extend(command.get_subcommands());
    }
    known
}

/// Returns the known variable that an unknown one resembles, or whose section it leaves out.
fn meant<'a>(name: &str, known: &'a BTreeSet<String>) -> Option<&'a str> {
    let typed = name
        .strip_prefix(PREFIX)
        .filter(|_| !known.contains(name))?;
    let typed = typed.to_ascii_uppercase();
    let resembles = |candidate: &'a String| {
        let rest = candidate.strip_prefix(PREFIX)?;
        let distance = damerau_levenshtein(&typed, rest);
        let lacks_section = rest.split_once('_').is_some_and(|(_, key)| key == typed);
        (distance <= (rest.len() / 4).max(1) || lacks_section).then_some((distance, candidate))
    };
    let best = known.iter().filter_map(resembles).min();
    best.map(|(_, candidate)| candidate.as_str())
}

const PREFIX: &str = "STARLING_";

#[cfg(test)]
mod tests {
    use super::{known, meant};
    use crate::cli::definition;

    #[test]
    fn only_a_variable_that_resembles_a_known_one_is_a_mistake() {
        let known = known(&definition());
        for (name, expected) in [
            ("STARLING_ULR", Some("STARLING_URL")),
            ("STARLING_url", Some("STARLING_URL")),
            ("STARLING_NOD_NAME", Some("STARLING_NODE_NAME")),
            ("STARLING_ZONE", Some("STARLING_NODE_ZONE")),
            ("STARLING_TOKENFILE", Some("STARLING_TOKEN_FILE")),
            ("STARLING_KEY", None),
            ("STARLING_PORT", None),
            ("STARLING_SERVICE_HOST", None),
        ] {
            assert_eq!(meant(name, &known), expected, "{name}");
        }
    }
}
