//! Writes what a bug report needs into one JSON file. The log is left out: it has the keys of slow
//! requests.

use std::fs::File;
use std::path::Path;

use anyhow::Context;
use serde_json::json;

use super::{Report, reachable};
use runtime::config::Config;
use runtime::http::fetch;
use views::clock;
use views::status::ClusterStatus;

pub(super) async fn write(
    file: &Path,
    report: &Report,
    config: Option<&Config>,
    status: Option<ClusterStatus>,
) -> anyhow::Result<()> {
    let mut bundle = json!({
        "v": 1,
        "version": env!("CARGO_PKG_VERSION"),
        "time": clock::wall().as_secs(),
        "kernel": std::fs::read_to_string("/proc/version").ok(),
        "cores": std::thread::available_parallelism().ok(),
        "doctor": report.to_json(),
        "status": status,
    });
    if let Some(config) = config {
        let mut values = config.values();
        // A URL may contain a password.
        values.remove("traces.endpoint");
        bundle["configuration"] = json!(values);
        for page in ["readyz", "metrics"] {
            let answer = fetch(reachable(config.listen.http), &format!("/{page}")).await;
            let body = answer.ok().map(|(_, body)| body);
            bundle[page] = json!(body.as_ref().map(|body| Vec::from_iter(body.lines())));
        }
    }
    let written =
        File::create_new(file).and_then(|file| Ok(serde_json::to_writer_pretty(file, &bundle)?));
    written.with_context(|| {
        format!(
            "the bundle was not written to {}; name a new file",
            file.display()
        )
    })
}
