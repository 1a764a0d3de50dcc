//! `starling completions` and `starling man`: shell completions and manual pages, generated from
//! the definitions that the command line is parsed with.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;

use client_commands::exit::Exit;
use client_commands::output::Output;

/// Which completions to print.
#[derive(Debug, Clone, Args)]
pub(crate) struct CompletionsOptions {
    /// The shell. Its documentation says where completions are installed. `make install` and the
    /// packages install them.
    shell: Shell,
}

/// Which manual pages to write.
#[derive(Debug, Clone, Args)]
pub(crate) struct ManOptions {
    /// Write starling.1, and a page for each command such as starling-get.1, to this directory.
    #[arg(short, long, value_name = "DIR")]
    directory: Option<PathBuf>,
}

/// Prints the completions for a shell.
pub(crate) fn complete(
    options: &CompletionsOptions,
    mut definition: Command,
    output: Output,
) -> anyhow::Result<Exit> {
    // Generated in memory first, because the generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(options.shell, &mut definition, "starling", &mut script);
    output.line(String::from_utf8(script)?.trim_end())?;
    Ok(Exit::Done)
}

/// Prints the main manual page, or writes all pages to a directory.
pub(crate) fn run(
    options: &ManOptions,
    definition: Command,
    output: Output,
) -> anyhow::Result<Exit> {
    let Some(directory) = &options.directory else {
        let mut page = Vec::new();
        Man::new(definition).render(&mut page)?;
        output.line(String::from_utf8(page)?.trim_end())?;
        return Ok(Exit::Done);
    };
    let failed = || {
        format!(
            "the manual pages could not be written to {}",
            directory.display()
        )
    };
    fs::create_dir_all(directory).with_context(failed)?;
    clap_mangen::generate_to(definition, directory).with_context(failed)?;
    Ok(Exit::Done)
}
