//! `starling inspect`: shows every replica of a key, and the writes that each one lacks.
//!
//! A replica has a line for each version, with its dot (`actor·counter`). A version of a counter is
//! the share of one actor, one of a sketch is a block of registers, and one of a map also has the
//! path of its field. Registers show when they were assigned, and contents with a time to live when
//! they expire.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::data::{KeyArgs, other_keys};
use super::exit::Exit;
use super::output::{Output, Style};
use crate::text::bytes_json;
use starling::wire::{ReplicaState, RowState, VersionState};
use starling::{Client, Inspection};
use views::bucket::BucketKind;
use views::bytes::hex;
use views::text::{excerpt, path_text};

/// Prints all replicas of a key. The result is degraded if they are not equal.
pub async fn run(client: &Client, target: &KeyArgs, output: Output) -> anyhow::Result<Exit> {
    let inspection = client.inspect(&target.bucket, target.key()).await?;
    if output.is_json() {
        output.json(&to_json(&inspection))?;
    } else {
        print(&inspection, target, output)?;
    }
    // This command is also for keys that have lost their quorum.
    let is_counted = |replica: &&ReplicaState| replica.error.is_empty() && !replica.catching_up;
    let answered = inspection.replicas.iter().filter(is_counted).count();
    if let Ok(answered @ 1..) = u8::try_from(answered)
        && let Ok(Some(others)) = other_keys::find(client, target, Some(answered)).await
    {
        let advice = others.advice;
        output.note(format_args!(
            "this is only the key without a sort key; {advice}"
        ));
    }
    Ok(if inspection.equal {
        Exit::Done
    } else {
        Exit::Degraded
    })
}

fn print(inspection: &Inspection, target: &KeyArgs, output: Output) -> anyhow::Result<()> {
    let Inspection {
        bucket,
        token,
        partition,
        replicas,
        ..
    } = inspection;
    output.line(format_args!(
        "{} {}   {}   n={}   token {token:016x}   partition {partition}",
        bucket.name,
        target.key(),
        BucketKind::of(bucket),
        bucket.n
    ))?;
    for (index, replica) in replicas.iter().enumerate() {
        print_replica(index, replica, output)?;
    }
    let style = if inspection.equal {
        Style::Good
    } else {
        Style::Warning
    };
    let mark = if inspection.equal { "✓" } else { "→" };
    output.line(output.styled(style, format_args!("{mark} {}", inspection.verdict)))?;
    if let Some(replica) = replicas.iter().find(|replica| !replica.error.is_empty()) {
        output.line(format_args!(
            "  Next: starling status   (shows why {} does not answer)",
            replica.name
        ))?;
    } else if !inspection.equal {
        output.line(
            "  Next: repeat the command in a second; replicas fetch missing writes automatically",
        )?;
    }
    Ok(())
}

fn print_replica(index: usize, replica: &ReplicaState, output: Output) -> anyhow::Result<()> {
    let ReplicaState {
        name,
        error,
        catching_up,
        rows,
        clock,
        lacks,
        ..
    } = replica;
    let name = output.styled(Style::Bold, format_args!("{name:<8}"));
    let owner = match index {
        0 => "first owner".to_owned(),
        index => format!("owner {}", index + 1),
    };
    if !error.is_empty() {
        let error = output.styled(Style::Error, error);
        output.line(format_args!(" {name} {owner}   {error}"))?;
        return Ok(());
    }
    let note = if *catching_up {
        "   catching up, not counted for reads"
    } else {
        ""
    };
    let note = output.styled(Style::Warning, note);
    output.line(format_args!(" {name} {owner}{note}"))?;
    if rows.is_empty() {
        output.line("   no row")?;
    }
    for row in rows.iter().take(MAX_ROWS) {
        print_row(row, output)?;
    }
    if rows.len() > MAX_ROWS {
        output.line("   and more: --json shows up to 1,000 rows")?;
    }
    let clock = if clock.is_empty() {
        "empty".to_owned()
    } else {
        clock.join("  ")
    };
    output.line(output.styled(Style::Dim, format_args!("   clock    {clock}")))?;
    if !lacks.is_empty() {
        let lacks = lacks.join("  ");
        output.line(output.styled(Style::Warning, format_args!("   lacks    {lacks}")))?;
    }
    Ok(())
}

fn print_row(row: &RowState, output: Output) -> anyhow::Result<()> {
    let label = label(row);
    for version in &row.versions {
        let dot = output.styled(Style::Good, &version.dot);
        let body = excerpt(&version.body, 60);
        let stamps = output.styled(Style::Dim, stamps(&row.leaf, version));
        // The dot of a counter's share usually names the share's actor already.
        let is_named = row.leaf == SHARE && version.dot.as_bytes().starts_with(&row.part);
        let label = if is_named && row.path.is_empty() {
            ""
        } else {
            label.as_str()
        };
        output.line(format_args!("   {dot}   {label}{body}{stamps}"))?;
    }
    if row.versions.is_empty() {
        output.line(format_args!("   {label}no live version"))?;
    }
    if !row.context.is_empty() {
        output.line(output.styled(Style::Dim, format_args!("     context {}", row.context)))?;
    }
    Ok(())
}

/// Labels a row with its field and the field's kind if the key is a map, and with its part.
fn label(row: &RowState) -> String {
    let mut label = String::new();
    if !row.path.is_empty() {
        label = format!("{} ({})  ", path_text(&row.path), row.leaf);
    }
    if row.part.is_empty() {
        return label;
    }
    label
        + &match row.leaf.as_str() {
            // The part is the share's actor, which the dot in the same line names.
            SHARE if !row.path.is_empty() => String::new(),
            "sketch" => format!("block {}: ", excerpt(&row.part, 40)),
            ITEM => format!("{}: ", hex(&row.part)),
            _ => format!("{}: ", excerpt(&row.part, 40)),
        }
}

/// Formats the time of a register's assignment, by which concurrent ones are ordered, and the
/// expiry of a version.
fn stamps(leaf: &str, version: &VersionState) -> String {
    let mut text = String::new();
    if leaf == "register" {
        let origin = if version.is_default {
            "default of"
        } else {
            "assigned"
        };
        text = format!("   {origin} {}", time(version.hlc_ms));
    }
    if let Some(expiry) = version.expires_ms {
        text = format!("{text}   expires {}", time(expiry));
    }
    text
}

fn time(unix_ms: u64) -> String {
    match SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms)) {
        Some(time) if unix_ms < LAST_MS => humantime::format_rfc3339_millis(time).to_string(),
        _ => format!("{unix_ms} ms"),
    }
}

fn to_json(inspection: &Inspection) -> Value {
    let version = |version: &VersionState| {
        json!({
            "dot": version.dot,
            "hlc_ms": version.hlc_ms,
            "default": version.is_default,
            "operation": version.operation,
            "expires_ms": version.expires_ms,
            "body": bytes_json(&version.body),
        })
    };
    let row = |row: &RowState| {
        let part = match row.leaf.as_str() {
            // Positions are hexadecimal everywhere, so that they can be passed back.
            ITEM => json!(hex(&row.part)),
            _ => bytes_json(&row.part),
        };
        json!({
            "field": path_text(&row.path),
            "leaf": row.leaf,
            "part": part,
            "versions": row.versions.iter().map(version).collect::<Vec<_>>(),
            "context": row.context,
        })
    };
    let replica = |replica: &ReplicaState| {
        json!({
            "node": format!("{:016x}", replica.node),
            "name": replica.name,
            "error": replica.error,
            "catching_up": replica.catching_up,
            "rows": replica.rows.iter().map(row).collect::<Vec<_>>(),
            "clock": replica.clock,
            "lacks": replica.lacks,
        })
    };
    json!({
        "v": 1,
        "bucket": inspection.bucket.name,
        "kind": BucketKind::of(&inspection.bucket).to_string(),
        "n": inspection.bucket.n,
        "token": format!("{:016x}", inspection.token),
        "partition": inspection.partition,
        "equal": inspection.equal,
        "verdict": inspection.verdict,
        "replicas": inspection.replicas.iter().map(replica).collect::<Vec<_>>(),
    })
}

/// How many rows of a replica are printed. A large set has one row for each element.
const MAX_ROWS: usize = 20;
/// Kinds of rows that are printed in a special way.
const SHARE: &str = "share";
const ITEM: &str = "item";
/// The start of the year 10000. Later times have no RFC 3339 form.
const LAST_MS: u64 = 253_402_300_800_000;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{RowState, VersionState, label, stamps};

    fn row(path: &[&str], leaf: &str, part: &[u8]) -> RowState {
        RowState {
            path: path
                .iter()
                .map(|name| ByteBuf::from(name.as_bytes()))
                .collect(),
            leaf: leaf.to_owned(),
            part: ByteBuf::from(part),
            versions: Vec::new(),
            context: String::new(),
        }
    }

    #[test]
    fn a_row_is_labelled_with_its_field_and_part() {
        for (row, named) in [
            (row(&[], "value", b""), ""),
            (row(&[], "element", b"rust"), "rust: "),
            (row(&[], "sketch", b"12"), "block 12: "),
            (row(&[], "item", &[0, 0xff]), "00ff: "),
            (row(&["a", "b.c"], "register", b""), "a.b\\.c (register)  "),
            (row(&["logins"], "share", b"01.02"), "logins (share)  "),
        ] {
            assert_eq!(label(&row), named);
        }
    }

    #[test]
    fn registers_show_their_assignment_and_every_version_its_expiry() {
        let mut version = VersionState {
            dot: String::new(),
            hlc_ms: 1_500,
            is_default: false,
            operation: String::new(),
            expires_ms: None,
            body: ByteBuf::new(),
        };
        assert_eq!(stamps("value", &version), "");
        assert_eq!(
            stamps("register", &version),
            "   assigned 1970-01-01T00:00:01.500Z"
        );
        version.expires_ms = Some(u64::MAX);
        assert_eq!(
            stamps("item", &version),
            "   expires 18446744073709551615 ms"
        );
    }
}
