//! Commands on single keys do not guess what was meant: a text or a file, one key or all.

use std::fs;

use anyhow::ensure;

use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_is_stored_only_on_request_and_comes_back_exactly() -> anyhow::Result<()> {
    let cluster = start().await?;
    let file = |name| cluster.directory().join(name);
    fs::write(file("ada"), BYTES)?;
    for (line, code, text) in [
        ("bucket create notes --n 1", 0, ""),
        ("bucket create names --kind register --n 1", 0, ""),
        ("bucket create users --kind map --n 1", 0, ""),
        ("bucket create jobs --kind strong --n 1", 0, ""),
        ("put notes k @ada", 64, "--file FILE"),
        ("put jobs k @ada", 64, "--text VALUE"),
        ("register set names k @ada", 64, "--text VALUE"),
        ("map update users k 'put photo @ada'", 64, "--text VALUE"),
        ("put notes k --file=ada", 64, ""),
        ("get notes k --output none", 1, "there is no value"),
        ("put notes text --text -- @ada", 0, ""),
        ("get notes text", 0, "@ada"),
        ("put notes k --file ada", 0, ""),
        ("put jobs k --file ada", 0, ""),
        ("register set names k --file ada", 0, ""),
        ("map update users k 'put photo --file ada'", 0, ""),
        ("get notes text --output value", 0, ""),
        ("get notes k --output value", 1, "--overwrite"),
        ("get notes k --output value --overwrite", 0, ""),
        ("get jobs k --output strong", 0, "version"),
        ("get names k --output register", 0, ""),
        ("get users k --field photo --output field", 0, ""),
        ("get users k --output none", 1, "only a value or a register"),
        ("put notes k second", 0, ""),
        ("get notes k --output none", 4, "2 siblings"),
    ] {
        cluster.run_line(line).await?.expect(code, &[text])?;
    }
    for name in ["value", "strong", "register", "field"] {
        ensure!(fs::read(file(name))? == BYTES, "{name}");
    }
    ensure!(!file("none").exists());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delete_and_inspect_say_that_other_keys_remain() -> anyhow::Result<()> {
    let cluster = start().await?;
    for (line, code, names_others) in [
        ("bucket create orders --n 1", 0, false),
        ("put orders ada profile", 0, false),
        ("put orders ada tea --sort 17", 0, false),
        ("inspect orders ada", 0, true),
        ("inspect orders ada --sort 17", 0, false),
        ("delete orders ada", 0, true),
        ("get orders ada", 1, false),
        ("delete orders ada", 1, true),
        ("inspect orders ada", 0, true),
        ("delete orders ada --sort=", 0, false),
        ("delete orders eve", 0, false),
        ("delete-range orders ada --accept-data-loss", 0, false),
        ("delete orders ada", 0, false),
        ("inspect orders ada", 0, false),
    ] {
        let output = cluster.run_line(line).await?;
        let has_advice = output.err.contains("`starling delete-range orders ada`");
        ensure!(
            output.code == code && has_advice == names_others,
            "{line}: {output:?}"
        );
    }
    cluster.finish()
}

async fn start() -> anyhow::Result<Cluster> {
    let options = Options {
        nodes: 1,
        ..Options::default()
    };
    Cluster::start(options).await
}

const BYTES: &[u8] = b"\xff\0two\nlines";
