//! `starling version`: the version, protocols and storage engines of this binary.

use serde_json::json;

use client_commands::output::Output;
use starling::transport::Alpn;

/// Prints the version, the protocols and the storage engines.
pub(crate) fn run(output: Output) -> anyhow::Result<()> {
    let protocols = [Alpn::Client, Alpn::Peer].map(Alpn::name);
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "version": VERSION,
            "protocols": protocols,
            "engines": ENGINES,
        }))?;
    } else {
        let protocols = protocols.join(" ");
        let engines = ENGINES.join(" ");
        output.line(format_args!(
            "starling {VERSION}   {protocols}   engines {engines}"
        ))?;
    }
    Ok(())
}

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[cfg(feature = "rocksdb")]
const ENGINES: &[&str] = &["rocksdb", "memory"];
#[cfg(not(feature = "rocksdb"))]
const ENGINES: &[&str] = &["memory"];
