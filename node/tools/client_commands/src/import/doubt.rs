//! Reasons to believe that an import would lose or misread data.
//!
//! Nobody reads the warnings of a nightly job. So a doubt refuses the file before the first write,
//! and names the option that settles it.

use std::path::Path;

use anyhow::ensure;
use clap::ValueEnum;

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
}

impl Doubt {
    pub(super) fn at(self, line: u64, cause: String, remedy: impl Into<String>) -> Objection {
        Objection {
            line: Some(line),
            doubt: Some(self),
            cause,
            remedy: remedy.into(),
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
        };
        let value = self.to_possible_value();
        let name = value.as_ref().map_or("", |value| value.get_name());
        format!(". To {purpose}, add --accept {name}")
    }
}

/// Fails with all objections that are not accepted, so that one correction of the command suffices.
pub(super) fn refuse(
    file: &Path,
    objections: Vec<Objection>,
    accepted: &[Doubt],
) -> anyhow::Result<()> {
    let is_open = |one: &Objection| one.doubt.is_none_or(|doubt| !accepted.contains(&doubt));
    let lines = Vec::from_iter(objections.into_iter().filter(is_open).map(|one| {
        format!(
            "{}{}: {}; nothing was imported: {}{}",
            file.display(),
            one.line.map(|line| format!(":{line}")).unwrap_or_default(),
            one.cause,
            one.remedy,
            one.doubt.map(Doubt::advice).unwrap_or_default()
        )
    }));
    ensure!(lines.is_empty(), lines.join("\n"));
    Ok(())
}
