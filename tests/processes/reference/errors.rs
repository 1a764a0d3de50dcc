//! The page of errors: what each error means, what still holds, and what to do, as the doc comments
//! of the error types say it.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

/// Returns the page.
pub fn page() -> anyhow::Result<String> {
    let outcome = Enum::read("client/wire/src/failure.rs", "Outcome")?;
    let kinds = Enum::read("client/src/error/kind.rs", "ErrorKind")?;
    let retryable = retryable(&kinds.source)?;
    let mut page = INTRODUCTION.to_owned();
    for (name, about) in &outcome.variants {
        writeln!(page, "| `{name}` | {about} |")?;
    }
    page += KINDS;
    for (name, about) in &kinds.variants {
        let again = if retryable.contains(name) { "yes" } else { "" };
        writeln!(page, "| `{name}` | {again} | {about} |")?;
    }
    page += CODES;
    for (code, about) in codes(&outcome.source) {
        writeln!(page, "| `{code}` | {about} |")?;
    }
    page += NODE;
    Ok(page)
}

/// An enum in the code, with the first paragraph of each doc comment.
struct Enum {
    source: String,
    variants: Vec<(String, String)>,
}

impl Enum {
    /// Reads an enum. Rustfmt indents its variants by four columns, and their fields by eight.
    fn read(file: &str, name: &str) -> anyhow::Result<Self> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
        let source = fs::read_to_string(path).with_context(|| file.to_owned())?;
        let start = format!("\npub enum {name} {{\n");
        let (_, body) = source.split_once(&start).with_context(|| name.to_owned())?;
        let (body, _) = body.split_once("\n}\n").context("an enum has an end")?;
        let mut variants = Vec::new();
        let mut doc = Vec::new();
        for line in body.lines().filter_map(|line| line.strip_prefix("    ")) {
            if line.starts_with("///") {
                doc.push(line);
            } else if line.starts_with(char::is_uppercase) {
                let end = line.find(|c: char| !c.is_alphanumeric());
                let variant = &line[..end.unwrap_or(line.len())];
                let about = first_paragraph(&doc);
                ensure!(!about.is_empty(), "{name}::{variant} is not documented");
                variants.push((variant.to_owned(), about));
                doc.clear();
            }
        }
        Ok(Self { source, variants })
    }
}

/// Returns the first paragraph of a doc comment, without links.
fn first_paragraph(lines: &[&str]) -> String {
    let text = lines.iter().filter_map(|line| line.strip_prefix("///"));
    let text: Vec<&str> = text.map(str::trim).take_while(|l| !l.is_empty()).collect();
    text.join(" ").replace("[`", "`").replace("`]", "`")
}

/// Returns each code of a failure, with the line of documentation above it.
fn codes(source: &str) -> Vec<(&str, String)> {
    let pairs = source.lines().zip(source.lines().skip(1));
    let codes = pairs.filter_map(|(doc, line)| {
        let (_, code) = line.split_once(": Self = Self::of(\"")?;
        Some((code.strip_suffix("\");")?, first_paragraph(&[doc.trim()])))
    });
    codes.collect()
}

/// Returns the kinds for which `is_retryable` returns true.
fn retryable(source: &str) -> anyhow::Result<Vec<String>> {
    let (_, code) = source
        .split_once("fn is_retryable(")
        .context("the method")?;
    let (code, _) = code.split_once("=> true").context("retryable kinds")?;
    let names = code.split("Self::").skip(1);
    let name = |text: &str| text.chars().take_while(|c| c.is_alphanumeric()).collect();
    Ok(names.map(name).collect())
}

const INTRODUCTION: &str = "\
# Errors

The message of an error says what failed, what still holds and what to do. A program asks the \
client's `Error` for its `kind()`, and for the `outcome()` of a write:

| outcome | meaning |
|---|---|
";

const KINDS: &str = "
## Kinds of errors

The client has already retried where that can help, within the timeout of the operation. \
\"Again\" says whether the same operation can succeed later without any change or repair \
(`is_retryable()`). \
\"Nothing was done\" is true of the last attempt; the outcome covers all of them.

| kind | again | meaning |
|---|---|---|
";

const CODES: &str = "
## Codes

Some errors also have a `code()`, which tells causes of one kind apart. Messages may be reworded, \
but codes stay. Later versions add codes, so treat an unknown one as none.

| code | meaning |
|---|---|
";

const NODE: &str = "
## Errors of a node

A node that cannot start says why and what to do, changes nothing, and exits with code 1. \
[Troubleshooting](../troubleshoot.md#a-node-does-not-start) helps with messages that need a \
decision.
";
