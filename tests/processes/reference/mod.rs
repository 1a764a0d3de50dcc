//! The reference pages of the manual, which are generated from the code: the definitions of the
//! command line, the example of a configuration, the documentation of errors, the constants behind
//! the limits, the help texts of the metrics, and what real nodes allow each kind of caller.
//!
//! The test fails if a page differs from the code. `make reference` writes the pages.

mod access;
mod commands;
mod configuration;
mod errors;
mod limits;
mod metrics;
mod request_titles;

use std::path::Path;
use std::{env, fs};

use anyhow::{Context, ensure};

/// The text of a page after its first line.
type Generate = fn() -> anyhow::Result<String>;

#[test]
fn the_reference_describes_the_code() -> anyhow::Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
    let mut outdated = Vec::new();
    for (name, generate) in PAGES {
        let text = generate().with_context(|| format!("{name}.md cannot be generated"))?;
        let text = format!("{NOTICE}\n\n{}\n", text.trim_end());
        let path = folder.join(name).with_extension("md");
        if env::var_os("STARLING_WRITE_REFERENCE").is_some() {
            fs::create_dir_all(&folder)?;
            fs::write(&path, text).with_context(|| path.display().to_string())?;
        } else if fs::read_to_string(&path).ok() != Some(text) {
            outdated.push(name);
        }
    }
    ensure!(
        outdated.is_empty(),
        "outdated pages in docs/reference: {}. Run `make reference`, and commit the result",
        outdated.join(", ")
    );
    Ok(())
}

const PAGES: [(&str, Generate); 6] = [
    ("access", access::page),
    ("commands", commands::page),
    ("configuration", configuration::page),
    ("errors", errors::page),
    ("limits", limits::page),
    ("metrics", metrics::page),
];

const NOTICE: &str = "<!-- Generated from the code by `make reference`: change the code, not this \
                      page. -->";
