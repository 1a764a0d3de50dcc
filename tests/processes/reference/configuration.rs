//! The page of the configuration: the commented example, whose values are the defaults.

use runtime::config::Config;

/// Returns the page.
pub fn page() -> anyhow::Result<String> {
    Ok(format!(
        "{INTRODUCTION}\n```toml\n{}```\n",
        Config::example()
    ))
}

const INTRODUCTION: &str = "\
# Configuration

A node reads its configuration when it starts: `starling server -c starling.toml`. \
`starling config example` prints the file below. `starling config check -c starling.toml` says \
whether a node would start with yours.
";
