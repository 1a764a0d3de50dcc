//! Reasons to believe that an import would lose or misread data.
//!
//! Nobody reads the warnings of a nightly job. So a doubt refuses the file before the first write,
//! and names the option that settles it. Options for which the file itself speaks are also printed
//! as a whole command.

use std::path::Path;

use anyhow::ensure;
use clap::ValueEnum;

use crate::text::shell_word;

/// A doubt that `--accept` can settle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Doubt {
    /// Several records have one key. They are written in the order of the file.
    RepeatedKeys,
    /// Two keys differ only in the spaces around them, or in their form of Unicode. Both are kept.
    SimilarKeys,
    /// The rows above the header look like records. They are left out.
    Title,
    /// The last record looks like the total of the others. It is imported.
    Total,
    /// The key is a JSON object. Its JSON becomes the key.
    ObjectKeys,
    /// The only record has an array of objects. It stays one record.
    OneRecord,
    /// Cells such as 1,5 or TRUE are taken as they are written.
    Notation,
    /// A field of documents has strings and other values, which an export cannot tell apart.
    MixedTypes,
    /// An index of the bucket would skip values. They are stored, but the index omits them.
    SkippedValues,
    /// Fields of exported records may have been counters, sets or the like. They become registers.
    Registers,
    /// Sort keys are numbers or times, but would not scan in their order. They stay as they are.
    SortOrder,
    /// A part of the file looks like UTF-8. It is read in the encoding that --encoding names.
    Encoding,
    /// A cell has a mark of --null in quotes. It is stored as text.
    QuotedMarks,
    /// The bucket has keys of the export. Counters and lists are added to, values get siblings, and
    /// registers are overwritten.
    ExistingKeys,
}

/// A doubt about one file.
#[derive(Debug, Clone)]
pub(super) struct Objection {
    pub(super) line: Option<u64>,
    /// `None` if only an option that says how to read the file settles it.
    pub(super) doubt: Option<Doubt>,
    pub(super) cause: String,
    /// What the user can do besides `--accept`.
    pub(super) remedy: String,
    /// The options of the remedy, ready for a shell, unless the user has to choose among several.
    pub(super) options: Option<String>,
}

impl Objection {
    /// Creates an objection that `--accept` cannot settle.
    pub(super) fn at(line: u64, cause: String, remedy: impl Into<String>) -> Self {
        Self {
            line: Some(line),
            doubt: None,
            cause,
            remedy: remedy.into(),
            options: None,
        }
    }

    pub(super) fn settled_by(self, options: Option<String>) -> Self {
        Self { options, ..self }
    }
}

impl Doubt {
    pub(super) fn at(self, line: u64, cause: String, remedy: impl Into<String>) -> Objection {
        Objection {
            doubt: Some(self),
            ..Objection::at(line, cause, remedy)
        }
    }

    /// Returns the advice to accept the doubt.
    fn advice(self) -> String {
        let purpose = match self {
            Self::RepeatedKeys => "write the records over each other, in the order of the file",
            Self::SimilarKeys => "keep them as two keys",
            Self::Title => "leave them out",
            Self::Total => "import it as a record",
            Self::ObjectKeys => "use the JSON as the key",
            Self::OneRecord => "import the one record",
            Self::Notation => "take the cells as they are written",
            Self::MixedTypes => "import them without their types",
            Self::SkippedValues => "store values that no find returns",
            Self::Registers => "store them as registers",
            Self::SortOrder => "keep the sort keys as they are",
            Self::Encoding => "read it in the named encoding anyway",
            Self::QuotedMarks => "store it as text",
            Self::ExistingKeys => "write the export on top of what the bucket has",
        };
        let value = self.to_possible_value();
        let name = value.as_ref().map_or("", |value| value.get_name());
        format!("; or, to {purpose}, add --accept {name}")
    }
}

/// Returns an option and its value, ready for a shell.
pub(super) fn option(name: &str, value: &str) -> String {
    let joint = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{joint}{}", shell_word(value))
}

/// Fails with all objections that are not accepted, so that one correction of the command suffices.
pub(super) fn refuse(
    file: &Path,
    mut objections: Vec<Objection>,
    accepted: &[Doubt],
) -> anyhow::Result<()> {
    objections.retain(|one| one.doubt.is_none_or(|doubt| !accepted.contains(&doubt)));
    let mut lines = Vec::from_iter(objections.iter().map(|one| {
        format!(
            "{}{}: {}; nothing was imported: {}{}",
            file.display(),
            one.line.map(|line| format!(":{line}")).unwrap_or_default(),
            one.cause,
            one.remedy,
            one.doubt.map(Doubt::advice).unwrap_or_default()
        )
    }));
    lines.extend(corrected_command(&objections));
    ensure!(lines.is_empty(), lines.join("\n"));
    Ok(())
}

/// Returns the command line of this process with the options that settle the objections.
fn corrected_command(objections: &[Objection]) -> Option<String> {
    let options = Vec::from_iter(objections.iter().filter_map(|one| one.options.clone()));
    let given = std::env::args_os().skip(1);
    let mut words = Vec::from_iter(given.map(|word| shell_word(&word.to_string_lossy())));
    // The demo imports too, with a command line of its own.
    if options.is_empty() || !words.iter().any(|word| word == "import") {
        return None;
    }
    let rest = match options.len() < objections.len() {
        true => " settle the other causes, and",
        false => "",
    };
    let end = words.iter().position(|word| word == "--");
    words.insert(end.unwrap_or(words.len()), options.join(" "));
    Some(format!(
        "If these options are right,{rest} run:\n  starling {}",
        words.join(" ")
    ))
}
