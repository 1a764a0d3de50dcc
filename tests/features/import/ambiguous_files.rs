//! Files that can be read in several ways. Each is refused with an option that settles the matter,
//! and that option gives the right records.

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::mishaps::command;
use super::{cluster, expect, file, records};
use starling_tests::cluster::Cluster;

/// Imports one file as documents, each time into a new bucket.
struct Trial<'a> {
    cluster: &'a Cluster,
    name: &'static str,
}

impl<'a> Trial<'a> {
    fn new(
        cluster: &'a Cluster,
        name: &'static str,
        content: impl AsRef<[u8]>,
    ) -> anyhow::Result<Self> {
        file(cluster, name, content)?;
        Ok(Self { cluster, name })
    }

    /// Returns a new bucket, and the command that imports the file into it.
    fn command(&self, options: &str) -> (String, String) {
        let (bucket, name) = (format!("b{}", fastrand::u64(..)), self.name);
        let line = format!("import {name} --bucket {bucket} --kind map --key-field id {options}");
        (bucket, line)
    }

    async fn is_refused(&self, options: &str, says: &[&str]) -> anyhow::Result<()> {
        let (bucket, line) = self.command(options);
        let refused = self.cluster.run_line(&line).await?;
        refused.expect(1, says)?;
        ensure!(refused.err.len() < 2_000, "{}", refused.err.len());
        let buckets = expect(self.cluster, "bucket list").await?.out;
        ensure!(!buckets.contains(&bucket), "{line}: {refused:?}");
        Ok(())
    }

    /// Checks the field `a` of all documents, in the order of their keys.
    async fn gives(&self, options: &str, expected: Value) -> anyhow::Result<()> {
        let (bucket, line) = self.command(options);
        expect(self.cluster, &line).await?;
        let found = records(self.cluster, &format!("export {bucket} --records")).await?;
        let found = Value::from_iter(found.iter().map(|record| record["a"].clone()));
        ensure!(found == expected, "{line}: {found}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_title_hides_neither_the_header_nor_the_encoding() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let statement = b"Konto;4711\n\nid;a;Geb\xfchr\n1;M\xfcller \x80;0\n";
    let trial = Trial::new(&cluster, "bank.csv", statement)?;
    let cause = "bank.csv:3: the text is not UTF-8";
    trial.is_refused("", &[cause, "--encoding"]).await?;
    let right = json!(["Müller €"]);
    trial.gives("--encoding windows-1252", right).await?;

    let titled = |lines| format!("\"Towns\" by size\n{}id,a\n1,x\n", "# a, b\n".repeat(lines));
    let trial = Trial::new(&cluster, "towns.csv", titled(40))?;
    trial.gives("", json!(["x"])).await?;
    let trial = Trial::new(&cluster, "towns.csv", titled(1_000))?;
    trial.is_refused("", &["the first 1000 rows"]).await?;

    let trial = Trial::new(&cluster, "sorted.csv", "anna,x\nid,a\nzoe,y\n")?;
    trial.is_refused("", &[":2: ", "--accept title"]).await?;
    trial.gives("--accept title", json!(["y"])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quote_of_a_database_swallows_no_rows() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for (cells, cause) in [
        (["\"Big", "nail", "pipe 5\""], "closes on line 4"),
        (["\"Big\" nail", "bolt", "nut"], "follows a closing quote"),
        (["\"Big", "bolt", "nut"], "never closes"),
        (["\"Big\"", "bolt", "nut"], "a part of the text"),
    ] {
        let [first, second, third] = cells;
        let table = format!("id\ta\tn\n1\t{first}\t7\n2\t{second}\t8\n3\t{third}\t9\n");
        let trial = Trial::new(&cluster, "parts.tsv", table)?;
        trial.is_refused("", &[cause, "--dialect plain"]).await?;
        trial.gives("--dialect plain", json!(cells)).await?;
    }
    let sheet = "id\ta\tn\n1\t\"two\nlines\"\t7\n2\t\"5\"\"\"\t8\n";
    let trial = Trial::new(&cluster, "sheet.tsv", sheet)?;
    trial.gives("", json!(["two\nlines", "5\""])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn marks_and_escapes_of_a_database_are_not_stored_as_text() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let copy = "id\ta\n1\t\\N\n2\tx\\ty\\\\\n3\t\\\\N\n4\tNULL\n";
    let trial = Trial::new(&cluster, "copy.tsv", copy)?;
    let says = [
        ":2: \\N could be",
        ":3: the backslash",
        "--dialect postgres",
    ];
    trial.is_refused("", &says).await?;
    let right = json!([null, "x\ty\\", "\\N", "NULL"]);
    trial.gives("--dialect postgres", right).await?;

    let trial = Trial::new(&cluster, "query.csv", "id,a\n1,NULL\n2,\"NULL\"\n")?;
    trial.is_refused("", &["--null NULL", "--null ''"]).await?;
    let says = [":3: ", "--null-in-quotes", "--accept quoted-marks"];
    trial.is_refused("--null NULL", &says).await?;
    let as_text = "--null NULL --accept quoted-marks";
    trial.gives(as_text, json!([null, "NULL"])).await?;
    let as_null = "--null NULL --null-in-quotes";
    trial.gives(as_null, json!([null, null])).await?;
    trial.gives("--null=", json!(["NULL", "NULL"])).await?;
    let line = format!("import query.csv --bucket whole --kind value --key-field id {as_text}");
    expect(&cluster, &line).await?;
    let whole = expect(&cluster, "get whole 1").await?;
    whole.expect(0, &[r#"{"a":null,"id":"1"}"#])?;

    let trial = Trial::new(&cluster, "padded.csv", "id,a\n1, N/A \n2,x\n")?;
    trial.gives("--null N/A", json!([null, "x"])).await?;

    let trial = Trial::new(&cluster, "inches.csv", "id,a\n1,5\\\"\n")?;
    trial.is_refused("", &["--dialect quoted"]).await?;
    trial.gives("--dialect quoted", json!(["5\\\""])).await?;
    let trial = Trial::new(&cluster, "paths.tsv", "id\ta\n1\tC:\\temp\\Old\n")?;
    trial.gives("", json!(["C:\\temp\\Old"])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exports_with_such_marks_need_no_option() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let cells = ["NULL", "\\N", "a\\tb", "1,5", "\"x\""];
    let lines = cells.map(|cell| json!({ "id": cell, "a": cell }).to_string());
    file(&cluster, "a.jsonl", lines.join("\n"))?;
    for (kind, export, import) in [
        ("register", "", ""),
        ("map", "--records", "--kind map --key-field _key"),
    ] {
        for line in [
            format!("import a.jsonl --bucket {kind} --kind {kind} --key-field id"),
            format!("export {kind} -o {kind}.tsv {export}"),
            format!("import {kind}.tsv --bucket {kind}-copy {import}"),
        ] {
            expect(&cluster, &line).await?;
        }
        let original = records(&cluster, &format!("export {kind} {export}")).await?;
        let copy = records(&cluster, &format!("export {kind}-copy {export}")).await?;
        ensure!(copy == original, "{copy:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_times_are_stored_so_that_an_index_finds_them() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let table = "id,A\n1,2027-03-14 09:30\n2,14.03.2027\n3,\n";
    let trial = Trial::new(&cluster, "times.csv", table)?;
    let right = json!(["2027-03-14T08:30:00Z", "2027-03-14", null]);
    trial
        .gives("--time-field a --time-zone +01:00", right)
        .await?;
    let line = "import times.csv --bucket t --kind map --key-field id --time-field a";
    expect(&cluster, line).await?;
    expect(&cluster, "index create t a --times").await?;
    let found = records(&cluster, "find t a --from 2027-03-14T09:00:00Z --records").await?;
    ensure!(found.len() == 1 && found[0]["id"] == "1", "{found:?}");

    let lines = r#"{"id":1,"a":{"at":"6/1/1930 22:00"}}
        {"id":2,"a":{"at":"6/13/1930"}}"#;
    let trial = Trial::new(&cluster, "times.jsonl", lines)?;
    let says = [":1: ", "a.at=%m/%d/%Y"];
    trial.is_refused("--time-field a.at", &says).await?;
    // The first record fits this format, and would be misread.
    trial
        .is_refused("--time-field a.at=%d/%m/%Y", &[":2: "])
        .await?;
    trial
        .is_refused("--time-field at", &["no record has"])
        .await?;
    let right = json!([{"at": "1930-06-01T22:00:00Z"}, {"at": "1930-06-13"}]);
    trial.gives("--time-field a.at=%m/%d/%Y", right).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_amounts_and_booleans_are_stored_plainly() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let trial = Trial::new(&cluster, "a.csv", "id;a\n1;-62,3\n2;1.250\n")?;
    trial
        .is_refused("", &["--decimal-field a", "--accept notation"])
        .await?;
    trial
        .is_refused("--decimal-field a", &[":3: ", "a=,"])
        .await?;
    trial
        .gives("--decimal-field a=,", json!(["-62.3", "1250"]))
        .await?;
    trial
        .gives("--accept notation", json!(["-62,3", "1.250"]))
        .await?;

    let trial = Trial::new(&cluster, "a.csv", "id,a\n1,$2.39\n2,n/a\n3,€4\n")?;
    trial
        .is_refused("--decimal-field a", &[":3: ", "--null"])
        .await?;
    let options = "--decimal-field a --null n/a";
    trial.is_refused(options, &["follows amounts in $"]).await?;
    let options = format!("{options} --skip-footer 1");
    trial.gives(&options, json!(["2.39", null])).await?;

    let trial = Trial::new(&cluster, "a.csv", "id,a\n1,7\n2,\"1,250\"\n")?;
    trial
        .is_refused("--counter-field a", &["--decimal-field a"])
        .await?;
    trial
        .gives("--counter-field a --decimal-field a=.", json!([7, 1250]))
        .await?;

    let trial = Trial::new(&cluster, "a.csv", "id,a\n1,TRUE\n2,False\n")?;
    trial.is_refused("", &["--boolean-field a"]).await?;
    trial
        .gives("--boolean-field a", json!(["true", "false"]))
        .await?;
    let trial = Trial::new(&cluster, "a.csv", "id,a\n1,True\n2,Blue\n3,Low\n")?;
    trial.gives("", json!(["True", "Blue", "Low"])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_total_and_mixed_types_are_imported_only_on_request() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let trial = Trial::new(&cluster, "a.csv", "id,a\n1,4\n2,5\nTotal,9\n")?;
    trial
        .is_refused("", &[":4: ", "--skip-footer 1", "--accept total"])
        .await?;
    trial.gives("--skip-footer 1", json!(["4", "5"])).await?;
    trial
        .gives("--accept total", json!(["4", "5", "9"]))
        .await?;

    let lines = "{\"id\":1,\"a\":7}\n{\"id\":2,\"a\":\"7\"}\n";
    let trial = Trial::new(&cluster, "a.jsonl", lines)?;
    trial
        .is_refused("", &["--whole-field", "--accept mixed-types"])
        .await?;
    trial
        .gives("--whole-field a", json!(["7", "\"7\""]))
        .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_shows_only_the_start_of_a_long_cell() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let long = "x;".repeat(20_000);
    let table = Trial::new(&cluster, "a.csv", format!("id,a\n1,{long}\n"))?;
    let lines = Trial::new(&cluster, "a.jsonl", json!({"id": 1, "a": long}).to_string())?;
    for option in ["counter", "set", "time", "decimal"] {
        for trial in [&table, &lines] {
            trial
                .is_refused(&format!("--{option}-field a"), &["x;x;"])
                .await?;
        }
    }
    let heading = Trial::new(&cluster, "b.csv", "y".repeat(50_000))?;
    heading.is_refused("", &["there is no field id"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_in_utf_8_is_not_read_in_another_encoding() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let table = "id,a\n1,Zürich\n2,Genève\n";
    let stray = [table.as_bytes(), b"3,N\xeemes\n"].concat();
    for content in [table.as_bytes(), &stray] {
        let trial = Trial::new(&cluster, "a.csv", content)?;
        let says = ["a.csv:2: \"ü\" is in UTF-8", "--accept encoding"];
        trial.is_refused("--encoding windows-1252", &says).await?;
    }
    let line = "import a.csv --bucket b --kind map --key-field id";
    let refused = cluster.run_line(line).await?;
    refused.expect(1, &["a.csv:4: the text is not UTF-8"])?;
    ensure!(!refused.err.contains("--encoding"), "{refused:?}");

    // These two characters happen to be one in UTF-8.
    let trial = Trial::new(&cluster, "a.csv", b"id,a\n1,\xdf\x93\n")?;
    let options = "--encoding windows-1252 --accept encoding";
    trial.gives(options, json!(["ß“"])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_text_with_a_bare_line_break_is_not_cut_off() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let postgres = "--dialect postgres";
    let table = |text: &str| format!("id\ta\n1\t{text}\n2\tend\n");
    for (text, options) in [
        ("up\r\\ndown", postgres),
        ("up\r\\\ndown", postgres),
        ("up\\\ndown", ""),
    ] {
        let trial = Trial::new(&cluster, "a.tsv", table(text))?;
        trial.is_refused(options, &["a.tsv:2: ", "cut off"]).await?;
    }
    let trial = Trial::new(&cluster, "a.tsv", table("up\\\ndown"))?;
    trial.gives(postgres, json!(["up\ndown", "end"])).await?;
    let trial = Trial::new(&cluster, "joined.tsv", table("up\r"))?;
    trial.gives("", json!(["up", "end"])).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn units_and_zones_are_read_correctly_or_refused() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let one = |cell: &str| Trial::new(&cluster, "a.csv", format!("id,a\n1,{cell}\n"));
    for cell in ["kr.250", "2.5 MRD"] {
        let trial = one(cell)?;
        trial
            .is_refused("--decimal-field a", &["no amount"])
            .await?;
    }
    let trial = one("160000000000")?;
    trial.is_refused("--time-field a=%s", &["%s%3f"]).await?;
    for (cell, field, stored) in [
        ("1800000000250", "a=%s%3f", "2027-01-15T08:00:00.250Z"),
        (
            "20270501 080001.9",
            "a=%Y%m%d %H%M%S.%f",
            "2027-05-01T08:00:01.900Z",
        ),
        ("0001-01-01 00:00:00", "a", "0001-01-01T00:00:00Z"),
    ] {
        let options = format!("--time-field '{field}'");
        one(cell)?.gives(&options, json!([stored])).await?;
    }
    let (_, line) = trial.command("--time-field a --time-zone local");
    let mut import = command(&cluster, &line)?;
    let refused = import.env("TZ", "Europe/Atlantis").output().await?;
    let said = String::from_utf8(refused.stderr)?;
    ensure!(
        !refused.status.success() && said.contains("TZ is Europe/Atlantis"),
        "{said}"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_refusal_prints_a_command_with_the_options_of_all_fields() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let table = "id;day;net;tax;paid;sex\n1;3/4/2027;1,250;2,125;t;f\n2;3/14/2027;7,5;0,4;f;m\n";
    file(&cluster, "a.csv", table)?;
    let line = "import a.csv --bucket b --kind map --key-field id --time-field day \
                --decimal-field net";
    let refused = cluster.run_line(line).await?;
    refused.expect(1, &["field day", "field net", "\"tax\"", "\"paid\""])?;
    let corrected = refused
        .err
        .split_once("\n  starling ")
        .map(|(_, rest)| rest);
    let corrected = corrected.and_then(|rest| rest.lines().next()?.split_once(" import "));
    let (_, arguments) = corrected.context(refused.err.clone())?;
    expect(&cluster, &format!("import {arguments}")).await?;
    let found = records(&cluster, "get b 1 --records --no-key").await?;
    let right = json!({
        "id": "1", "day": "2027-03-04", "net": "1.250", "tax": "2.125", "paid": "true", "sex": "f"
    });
    ensure!(found == [right], "{found:?}");
    cluster.finish()
}
