//! Exported tables run no formula in a spreadsheet, and an import undoes their escapes.

use std::fs;

use anyhow::ensure;

use super::{cluster, expect, file, records};

const NOTES: &str = r#"{"id":"a","note":"=20+22"}
{"id":"b","note":"late;=30+33"}
{"id":"c","note":"one\n=1+1,@x"}
{"id":"d","note":"'=2;'=3"}
{"id":"e","note":"-7"}
"#;

/// Returns the formulas that a spreadsheet finds, whichever of the usual separators it expects.
fn formulas(table: &str) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for separator in *b",;\t" {
        let rows = csv::ReaderBuilder::new()
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(table.as_bytes());
        for row in rows.into_records() {
            let row = row?;
            let cells = row.iter().filter(|cell| cell.starts_with(['=', '@']));
            found.extend(cells.map(str::to_owned));
        }
    }
    Ok(found)
}

/// Adds a first and a last column, as someone who works with the table would.
fn with_more_columns(table: &str, separator: u8) -> anyhow::Result<Vec<u8>> {
    let mut builder = csv::ReaderBuilder::new();
    let builder = builder.delimiter(separator).has_headers(false);
    let mut writer = csv::WriterBuilder::new()
        .delimiter(separator)
        .from_writer(Vec::new());
    for (at, row) in builder.from_reader(table.as_bytes()).records().enumerate() {
        let added = if at == 0 { ["first", "last"] } else { [""; 2] };
        writer.write_record([added[0]].into_iter().chain(&row?).chain([added[1]]))?;
    }
    Ok(writer.into_inner()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_runs_no_formula_and_comes_back_with_more_columns() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "in.jsonl", NOTES)?;
    let documents = "--kind map --key-field id";
    let values = "--kind value --key-field id --value-field note";
    for (bucket, import, export, again) in [
        ("documents", documents, "--records --no-key", documents),
        ("values", values, "", ""),
        (
            "columns",
            values,
            "",
            "--kind value --key-field key --value-field value",
        ),
    ] {
        let line = format!("import in.jsonl --bucket {bucket} {import}");
        expect(&cluster, &line).await?;
        for (format, separator) in [("csv", b','), ("tsv", b'\t')] {
            let line = format!("export {bucket} {export} --format {format}");
            let table = expect(&cluster, &line).await?.out;
            ensure!(formulas(&table)?.is_empty(), "{table}");
            let raw = expect(&cluster, &format!("{line} --raw-cells")).await?.out;
            ensure!(formulas(&raw)?.len() > 1, "{raw}");

            let copy = format!("{bucket}.{format}");
            file(&cluster, &copy, with_more_columns(&table, separator)?)?;
            expect(&cluster, &format!("import {copy} --bucket {copy} {again}")).await?;
            let copied = records(&cluster, &format!("export {copy} {export}")).await?;
            let original = records(&cluster, &format!("export {bucket} {export}")).await?;
            ensure!(copied == original, "{copy}: {copied:?}");
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_table_with_a_formula_has_escapes() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    expect(&cluster, "bucket create b --kind counter").await?;
    client.bucket("b").counter("'=a").add(-7).await?;
    let table = expect(&cluster, "export b --format csv").await?.out;
    ensure!(table == "key,sort,kind,value,expires\n'=a,,counter,-7,\n");
    client.bucket("b").counter(("k", "a;=1")).add(1).await?;
    expect(&cluster, "export b -o b.csv").await?;
    let table = fs::read_to_string(cluster.directory().join("b.csv"))?;
    ensure!(table.contains("\"a;'=1\""), "{table}");
    cluster.finish()
}
