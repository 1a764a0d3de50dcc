//! The errors in a configuration file: where they are, what is wrong, and what was probably meant.

use std::fmt;
use std::path::PathBuf;

/// Why a configuration cannot be used. The node was not started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigError {
    /// The file could not be read. Check its path and permissions, or create one with `starling
    /// config example`.
    Unreadable {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        reason: String,
    },
    /// The file contains an unknown key. The message names its line and the key that was probably
    /// meant.
    UnknownKey {
        /// The file, if the text came from one.
        file: Option<PathBuf>,
        /// The line, from 1.
        line: usize,
        /// The key.
        key: String,
        /// The most similar known key, if there is one.
        meant: Option<String>,
    },
    /// An environment variable has an invalid value.
    Variable {
        /// Its name.
        name: String,
        /// What is wrong.
        reason: String,
    },
    /// A value is invalid, or the file is not TOML. The message names the line.
    Invalid {
        /// The file, if the text came from one.
        file: Option<PathBuf>,
        /// The line, from 1.
        line: usize,
        /// What is wrong.
        reason: String,
    },
}

impl ConfigError {
    /// Converts an error of the TOML parser. Finds the line, and guesses which key was meant.
    pub(super) fn of_toml(text: &str, error: &toml::de::Error) -> Self {
        let start = error.span().map_or(0, |span| span.start);
        let line = text
            .bytes()
            .take(start)
            .filter(|byte| *byte == b'\n')
            .count()
            + 1;
        let message = error.message();
        let mut quoted = message.split('`').skip(1).step_by(2);
        let unknown = message
            .starts_with("unknown field")
            .then(|| quoted.next())
            .flatten();
        match unknown {
            Some(key) => Self::UnknownKey {
                file: None,
                line,
                key: key.to_owned(),
                meant: most_similar(key, &quoted.collect::<Vec<_>>()),
            },
            None => Self::Invalid {
                file: None,
                line,
                reason: message.to_owned(),
            },
        }
    }

    /// Adds the path of the file.
    pub(super) fn in_file(mut self, path: PathBuf) -> Self {
        match &mut self {
            Self::Unreadable { file, .. } => *file = path,
            Self::UnknownKey { file, .. } | Self::Invalid { file, .. } => *file = Some(path),
            Self::Variable { .. } => {}
        }
        self
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = |file: &Option<PathBuf>, line: &usize| match file {
            Some(file) => format!("{}:{line}", file.display()),
            None => format!("line {line}"),
        };
        match self {
            Self::Unreadable { file, reason } => write!(
                f,
                "the configuration {} could not be read ({reason}); nothing was started: check the \
                 path and its permissions, or create a file with `starling config example`",
                file.display()
            ),
            Self::UnknownKey {
                file,
                line,
                key,
                meant,
            } => {
                write!(f, "{}: unknown key `{key}`", place(file, line))?;
                if let Some(meant) = meant {
                    write!(f, ", did you mean `{meant}`?")?;
                }
                f.write_str(
                    "; nothing was started: correct the file (`starling config example` shows all \
                     keys)",
                )
            }
            Self::Variable { name, reason } => write!(
                f,
                "{name}: {}; nothing was started: correct the variable (`starling config example` \
                 explains each key)",
                reason.trim_end()
            ),
            Self::Invalid { file, line, reason } => write!(
                f,
                "{}: {}; nothing was started: correct the file (`starling config example` explains \
                 each key)",
                place(file, line),
                reason.trim_end()
            ),
        }
    }
}

impl std::error::Error for ConfigError {}

/// Returns the candidate with the smallest edit distance, if it is small enough for a typing error.
fn most_similar(key: &str, candidates: &[&str]) -> Option<String> {
    candidates
        .iter()
        .map(|candidate| (distance(key, candidate), candidate))
        .filter(|(distance, candidate)| *distance <= candidate.len().max(3) / 2)
        .min()
        .map(|(_, candidate)| (*candidate).to_owned())
}

/// Returns the Levenshtein distance: how many letters to insert, remove or replace.
fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.chars().count()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = i;
        let mut left = i + 1;
        for (slot, y) in row.iter_mut().skip(1).zip(b.chars()) {
            let change = diagonal + usize::from(x != y);
            diagonal = *slot;
            left = change.min(left + 1).min(*slot + 1);
            *slot = left;
        }
        row[0] = i + 1;
    }
    row.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::distance;

    #[test]
    fn the_distance_counts_changed_letters() {
        assert_eq!(distance("quic", "quic"), 0);
        assert_eq!(distance("qiuc", "quic"), 2);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("datadir", "data_dir"), 1);
    }
}
