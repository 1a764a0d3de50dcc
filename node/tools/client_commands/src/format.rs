//! The formats of the files that are imported and exported.

use std::path::Path;

use anyhow::bail;
use clap::ValueEnum;

use crate::exit::UsageError;

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Comma-separated values with a header.
    Csv,
    /// Tab-separated values with a header.
    Tsv,
    /// JSON objects: one per line, in an array, or concatenated.
    #[value(alias = "json", alias = "ndjson")]
    Jsonl,
}

impl Format {
    /// Detects the format from the file's name.
    pub(crate) fn from_name(path: &Path) -> anyhow::Result<Self> {
        let extension = path.extension().and_then(|extension| extension.to_str());
        match extension.map(str::to_ascii_lowercase).as_deref() {
            Some("csv") => Ok(Self::Csv),
            Some("tsv" | "tab") => Ok(Self::Tsv),
            Some("jsonl" | "ndjson" | "json" | "geojson") => Ok(Self::Jsonl),
            _ => {
                let why = format!(
                    "the format of {} cannot be inferred from its name; nothing was done: add \
                     --format csv, tsv or jsonl",
                    path.display()
                );
                bail!(UsageError(why))
            }
        }
    }
}
