//! Files that are easily misread. Each must be read correctly or refused before anything is
//! written.

use anyhow::ensure;

use super::{cluster, file};
use starling_tests::cluster::Cluster;

/// A file that must be imported.
struct Read {
    name: &'static str,
    content: &'static [u8],
    options: &'static str,
    /// A part of the notice that the command must print; empty if it must print none.
    notes: &'static str,
    /// The expected keys and their values.
    holds: &'static [(&'static str, &'static str)],
}

/// A file that must be refused.
struct Refused {
    name: &'static str,
    content: &'static [u8],
    options: &'static str,
    /// The expected parts of the error message.
    says: &'static [&'static str],
}

const COUNTS: &str = "--kind counter --key-field sku --value-field quantity";
const VALUES: &str = "--kind value --key-field id";

const READ: &[Read] = &[
    Read {
        name: "digits.jsonl",
        content: b"{\"id\":\"a\",\"n\":0.12345678901234567890}\n{\"id\":\"b\",\"n\":1e2}\n\
                   {\"id\":\"c\",\"n\":18446744073709551616}\n{\"id\":\"d\",\"n\":12.50}\n",
        options: "--kind value --key-field id --value-field n",
        notes: "",
        holds: &[
            ("a", "0.12345678901234567890"),
            ("b", "1e2"),
            ("c", "18446744073709551616"),
            ("d", "12.50"),
        ],
    },
    Read {
        name: "long-ids.jsonl",
        content: b"{\"id\":92838584930183242888,\"name\":\"ada\"}\n\
                   {\"id\":92838584930183242889,\"name\":\"eve\"}\n",
        options: "--kind register --key-field id --value-field name",
        notes: "",
        holds: &[
            ("92838584930183242888", "ada"),
            ("92838584930183242889", "eve"),
        ],
    },
    Read {
        name: "marked.jsonl",
        content:
            b"\xef\xbb\xbf{\"id\":\"1\",\"name\":\"ada\"}\r\n{\"id\":\"2\",\"name\":\"eve\"}\r\n",
        options: "--kind value --key-field id --value-field name",
        notes: "",
        holds: &[("1", "ada"), ("2", "eve")],
    },
    Read {
        name: "array.json",
        content: b"[\n{\"id\":\"a\",\"n\":1},\n{\"id\":\"b\",\"n\":2}\n]\n",
        options: "--kind counter --key-field id --value-field n",
        notes: "",
        holds: &[("a", "1"), ("b", "2")],
    },
    Read {
        name: "pretty.json",
        content: b"{\n  \"id\": \"a\",\n  \"n\": 12.0\n}\n",
        options: "--kind counter --key-field id --value-field n",
        notes: "",
        holds: &[("a", "12")],
    },
    Read {
        name: "semicolons.csv",
        content: b"sku;quantity\nA-100;12\n",
        options: COUNTS,
        notes: "separated by ';'",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "tabs.tsv",
        content: b"sku\tquantity\nA-100\t12\n",
        options: COUNTS,
        notes: "",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "tabs.txt",
        content: b"sku\tquantity\nA-100\t12\n",
        options: "--format csv --kind counter --key-field sku --value-field quantity",
        notes: "separated by '\\t'",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "title.csv",
        content: b"Stock report,\n,\nsku,quantity\nA-100,12\n",
        options: COUNTS,
        notes: "header is on line 3",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "blank.csv",
        content: b"sku,quantity\nA-100,12\n   \n,\nA-200,5\n",
        options: COUNTS,
        notes: "",
        holds: &[("A-100", "12"), ("A-200", "5")],
    },
    Read {
        name: "UPPER.CSV",
        content: b"sku,quantity\nA-100,12\n",
        options: COUNTS,
        notes: "",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "utf16.csv",
        content: b"\xff\xfes\0k\0u\0,\0n\0\n\0A\0,\0\xfc\0\n\0",
        options: "--kind register --key-field sku --value-field n",
        notes: "",
        holds: &[("A", "\u{fc}")],
    },
    Read {
        name: "returns.csv",
        content: b"page\r/home\r/home\r/home\r",
        options: "--kind counter --key-field page --concurrency 1",
        notes: "",
        holds: &[("/home", "3")],
    },
    Read {
        name: "decomposed.csv",
        content: "Gro\u{308}\u{df}e,n\nL,5\n".as_bytes(),
        options: "--kind counter --key-field Gr\u{f6}\u{df}e --value-field n",
        notes: "",
        holds: &[("L", "5")],
    },
    Read {
        name: "space.csv",
        content: b"id, n, note\n1, 5, \" a, b\"\n",
        options: VALUES,
        notes: "spaces around column names are ignored",
        holds: &[("1", r#"{"id":"1","n":"5","note":" a, b"}"#)],
    },
    Read {
        name: "aligned.csv",
        content: b"\"n\" , ID  ,note\n\"5\" , 1   , kept \n",
        options: VALUES,
        notes: "the column \"ID\" is read as \"id\"",
        holds: &[("1", r#"{"id":"1","n":"5","note":" kept "}"#)],
    },
    Read {
        name: "case.csv",
        content: b"Sku ,Quantity\nA-100,12\n",
        options: COUNTS,
        notes: "the column \"Quantity\" is read as \"quantity\"",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "both-cases.csv",
        content: b"SKU,sku,quantity\nx,A-100,12\n",
        options: COUNTS,
        notes: "",
        holds: &[("A-100", "12")],
    },
    Read {
        name: "case.jsonl",
        content: b"{\"Sku\":\"A\",\"quantity\":1}\n",
        options: COUNTS,
        notes: "",
        holds: &[("A", "1")],
    },
];

const REFUSED: &[Refused] = &[
    Refused {
        name: "unclosed.csv",
        content: b"id,note\n1,\"a\n2,b\n3,c\n",
        options: VALUES,
        says: &["unclosed.csv:2: a quote opens here and never closes"],
    },
    Refused {
        name: "inner.csv",
        content: b"id,size,n\n1,\"5\" pipe\",4\n",
        options: VALUES,
        says: &["inner.csv:2: text follows a closing quote"],
    },
    Refused {
        name: "twice.csv",
        content: b"id,phone,phone\n1,555-01,555-02\n",
        options: VALUES,
        says: &["columns 2 and 3 are both called \"phone\""],
    },
    Refused {
        name: "key-twice.csv",
        content: b"id,name,id\n1,x,99\n",
        options: VALUES,
        says: &["columns 1 and 3 are both called \"id\""],
    },
    Refused {
        name: "case.csv",
        content: b"Sku,SKU,quantity\nA,B,12\n",
        options: COUNTS,
        says: &["the field sku could be \"Sku\" or \"SKU\""],
    },
    Refused {
        name: "two-headers.csv",
        content: b"Id\nego\nid\n",
        options: VALUES,
        says: &["the header could be line 1 or line 3"],
    },
    Refused {
        name: "case.jsonl",
        content: b"{\"Sku\":\"A\",\"SKU\":\"B\",\"quantity\":1}\n",
        options: COUNTS,
        says: &["the field sku could be \"SKU\" or \"Sku\""],
    },
    Refused {
        name: "cp1252.csv",
        content: b"sku,name,quantity\nA-1,Caf\xe9,5\n",
        options: COUNTS,
        says: &["cp1252.csv:2:", "--encoding windows-1252"],
    },
    Refused {
        name: "cut-off.json",
        content: b"[\n{\"sku\":\"A\",\"quantity\":1},\n",
        options: COUNTS,
        says: &["the array never ends", "one JSON document"],
    },
    Refused {
        name: "no-export.jsonl",
        content: b"{\"key\":\"a\",\"value\":1}\n{\"key\":\"b\",\"value\":2}\n",
        options: "--kind value",
        says: &[
            "no-export.jsonl:1:",
            "name the field that holds the key with --key-field",
        ],
    },
    Refused {
        name: "no-export.csv",
        content: b"key,value\na,1\n",
        options: "--kind value",
        says: &[
            "no-export.csv:1:",
            "name the field that holds the key with --key-field",
        ],
    },
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn common_file_formats_are_detected_and_read_correctly() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for (at, input) in READ.iter().enumerate() {
        let path = file(&cluster, input.name, input.content)?;
        let line = format!("import {} --bucket b{at} {}", path.display(), input.options);
        let output = cluster.run_line(&line).await?;
        ensure!(output.code == 0, "{line}: {}{}", output.out, output.err);
        ensure!(output.err.contains(input.notes), "{line}: {}", output.err);
        ensure!(
            !input.notes.is_empty() || output.err.is_empty(),
            "{line}: {}",
            output.err
        );
        for (key, value) in input.holds {
            let held = cluster.run_line(&format!("get b{at} {key}")).await?;
            ensure!(
                held.out.trim_end_matches('\n') == *value,
                "{line}: {}",
                held.out
            );
        }
        let keys = cluster.run_line(&format!("keys b{at}")).await?;
        ensure!(
            keys.out.lines().count() == input.holds.len(),
            "{line}: {}",
            keys.out
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_files_are_refused_before_anything_is_written() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for input in REFUSED {
        let path = file(&cluster, input.name, input.content)?;
        let line = format!("import {} --bucket b {}", path.display(), input.options);
        let output = cluster.run_line(&line).await?;
        ensure!(
            output.code == 1 && output.out.is_empty(),
            "{line}: {}{}",
            output.out,
            output.err
        );
        for words in input.says.iter().chain(&["nothing was imported"]) {
            ensure!(
                output.err.contains(words),
                "{line}: {words}: {}",
                output.err
            );
        }
        ensure!(
            !path.with_extension("csv.starling-progress").exists(),
            "{line}"
        );
    }
    let buckets = cluster.run_line("bucket list --json").await?;
    ensure!(buckets.out.contains("\"buckets\":[]"), "{}", buckets.out);
    cluster.finish()
}

/// Returns the same table in the formats of common programs and spreadsheets.
fn saved(rows: u32) -> Vec<(&'static str, Vec<u8>)> {
    let table = |separator: char, end: &str| {
        let row = |at| format!("k{at}{separator}\"name, {at};\t\"\"x\"\"\"{end}");
        let rows: String = (0..rows).map(row).collect();
        format!("id{separator}name{end}{rows}")
    };
    let object = |at| format!("{{\"id\":\"k{at}\",\"name\":\"name, {at};\\t\\\"x\\\"\"}}");
    let objects = |between: &str| (0..rows).map(object).collect::<Vec<_>>().join(between);
    let marked = |text: String| format!("\u{feff}{text}").into_bytes();
    let wide = format!("\u{feff}{}", table('\t', "\r\n"));
    vec![
        ("program.csv", table(',', "\n").into()),
        ("comma.csv", marked(table(',', "\r\n"))),
        ("semicolon.csv", marked(table(';', "\r\n"))),
        ("program.tsv", table('\t', "\n").into()),
        (
            "unicode.tsv",
            wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        ("program.jsonl", objects("\n").into()),
        ("notepad.jsonl", marked(objects("\r\n"))),
        ("array.json", format!("[{}]", objects(",")).into()),
        (
            "pretty.json",
            marked(format!("[\r\n{}\r\n]", objects(",\r\n"))),
        ),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_table_is_imported_equally_from_every_format() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let mut first = None;
    for (at, (name, content)) in saved(200).into_iter().enumerate() {
        let path = file(&cluster, name, content)?;
        let options = "--kind register --key-field id --value-field name";
        let line = format!("import {} --bucket b{at} {options}", path.display());
        let output = cluster.run_line(&line).await?;
        ensure!(output.code == 0, "{name}: {}{}", output.out, output.err);
        let held = exported(&cluster, &format!("b{at}")).await?;
        ensure!(held.len() == 200, "{name}: {}", held.len());
        ensure!(
            *first.get_or_insert_with(|| held.clone()) == held,
            "{name} is imported differently"
        );
    }
    cluster.finish()
}

async fn exported(cluster: &Cluster, bucket: &str) -> anyhow::Result<Vec<String>> {
    let output = cluster.run_line(&format!("export {bucket}")).await?;
    ensure!(output.code == 0, "{}", output.err);
    let mut lines: Vec<String> = output.out.lines().map(str::to_owned).collect();
    lines.sort();
    Ok(lines)
}
