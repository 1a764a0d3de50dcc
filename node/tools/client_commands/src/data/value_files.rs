//! Where the bytes of a value come from, and the file that `get` writes them to.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use anyhow::{Context, bail};
use clap::Args;

use crate::exit::UsageError;
use starling::FieldState;

/// A value to write. `--file` takes no argument of its own, so that no single word, such as a
/// stranger's text in a script, can name a file.
#[derive(Debug, Clone, Args)]
pub struct ValueArgs {
    /// The value itself, or - for standard input. One that begins with @ needs --text.
    value: String,
    /// VALUE names a file, whose bytes are stored.
    #[arg(long, conflicts_with = "text")]
    file: bool,
    /// Store VALUE as it is, even @ada or -. In a script, end the command with `--text -- "$text"`.
    #[arg(long)]
    text: bool,
}

/// Where `get` writes a value.
#[derive(Debug, Clone, Default, Args)]
pub struct ValueFile {
    /// Write the exact bytes of a value or register to this new file, which only you can read.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["redis", "records"])]
    output: Option<PathBuf>,
    /// Replace the file of --output if it exists.
    #[arg(long, requires = "output")]
    overwrite: bool,
}

impl ValueArgs {
    pub(super) fn read(self) -> anyhow::Result<Vec<u8>> {
        let Self { value, file, text } = self;
        if text {
            Ok(value.into_bytes())
        } else if value == "-" {
            let mut bytes = Vec::new();
            let read = io::stdin().lock().read_to_end(&mut bytes);
            read.context("standard input could not be read; nothing was sent")?;
            Ok(bytes)
        } else if file {
            fs::read(&value).with_context(|| format!("{value} could not be read; nothing was sent"))
        } else if value.starts_with('@') {
            bail!(UsageError(FILE_OR_TEXT.to_owned()))
        } else {
            Ok(value.into_bytes())
        }
    }
}

impl ValueFile {
    pub(super) fn is_named(&self) -> bool {
        self.output.is_some()
    }

    /// Writes the file if one is named, and if the state has exactly one value.
    pub(super) fn write(&self, state: &FieldState) -> anyhow::Result<()> {
        let Some(path) = &self.output else {
            return Ok(());
        };
        let values = match state {
            FieldState::Value(siblings) => siblings.as_slice(),
            FieldState::Register(value) => value.as_slice(),
            _ => bail!("only a value or a register has bytes; no file was written: omit --output"),
        };
        // The exit code and a note report a missing value, and siblings.
        let [value] = values else { return Ok(()) };
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let file = options.create_new(!self.overwrite).open(path);
        let name = path.display();
        match file.and_then(|mut file| file.write_all(value)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                bail!("{name} exists, and was kept: choose another name, or pass --overwrite")
            }
            written => written.with_context(|| format!("{name} could not be written")),
        }
    }
}

const FILE_OR_TEXT: &str = "a value that begins with @ may mean a file or a text; nothing was \
                            sent: write `--file FILE` for the bytes of a file, or `--text VALUE` \
                            for the text itself";
