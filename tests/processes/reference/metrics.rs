//! The page of metrics: every metric of a node, with its help text.

use std::fmt::Write;

use anyhow::{Context, ensure};

use runtime::http::metric_groups;

/// Returns the page.
pub fn page() -> anyhow::Result<String> {
    let mut page = INTRODUCTION.to_owned();
    for (heading, text) in metric_groups() {
        write!(page, "\n## {heading}\n\n| metric | meaning |\n|---|---|\n")?;
        let mut help = "";
        for line in text.lines() {
            if let Some(line) = line.strip_prefix("# HELP ") {
                (_, help) = line.split_once(' ').context("a help text")?;
            } else if let Some(line) = line.strip_prefix("# TYPE ") {
                let (name, kind) = line.split_once(' ').context("a type")?;
                ensure!(!help.is_empty(), "{name} has no help text");
                writeln!(page, "| {} | {help} |", shown(name, kind))?;
            }
        }
    }
    Ok(page + REDIS_FRONT)
}

/// Returns the name of a metric as queries use it.
fn shown(name: &str, kind: &str) -> String {
    match kind {
        "counter" => format!("`{name}_total`"),
        "histogram" => format!("`{name}` (histogram)"),
        _ => format!("`{name}`"),
    }
}

const INTRODUCTION: &str = "\
# Metrics

`GET /metrics` on the HTTP port of a node (`listen.http`) returns its metrics as OpenMetrics \
text, for Prometheus. Metrics that end in `_total` are counters. They are reset when the \
node restarts. The Redis front has [its own metrics](#the-redis-front). It and the \
gateway also have those of [the process](#the-process).
";

const REDIS_FRONT: &str = "
## The Redis front

A front serves these on the address of `--http`. It also answers `INFO`, which `redis_exporter` \
reads.

| metric | meaning |
|---|---|
| `starling_redis_commands_total` | Commands by name. |
| `starling_redis_command_microseconds_total` | The time until commands were answered, by name. |
| `starling_redis_errors_total` | Error replies by their first word. |
| `starling_redis_connections` | Open connections. |
| `starling_redis_conflicts_total` | Writes that started again because their key had changed. |
| `starling_redis_commit_seconds` (histogram) | The time to read, run and write the waiting \
commands of a key. |
";
