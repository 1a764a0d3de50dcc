//! Installs a cluster as `deploy/README.md` and `deploy/compose.yaml` say, on machines that are
//! network namespaces. Each has its own `/etc/starling`; only the data directory is not the
//! default one.

#![cfg(feature = "rocksdb")]

use std::path::PathBuf;
use std::process::Stdio;
use std::{env, fs};

use anyhow::{Context, bail, ensure};
use serde_json::Value;
use tokio::process::Child;

use crate::examples::page::{Page, root, run, shell};
use starling_tests::cluster::{print_notice, until};
use starling_tests::netns::{Network, Sandbox, enter};

/// The machines `kv-1` to `kv-4`.
struct Machines {
    directory: PathBuf,
    network: Network,
    servers: Vec<Child>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_of_the_manual_forms_and_grows() -> anyhow::Result<()> {
    let Some(mut machines) = Machines::enter("the_cluster_of_the_manual_forms_and_grows").await?
    else {
        return Ok(());
    };
    let mut page = Page::read("deploy/README.md")?;
    // The blocks are indented as the items of a list.
    page.text = page.text.replace("\n   ", "\n");
    let [certify, config, connect, ..] = page.blocks_below("Create a cluster without `setup`")?[..]
    else {
        bail!("the manual has other steps");
    };
    let [certify, connect] = [certify, connect].map(|block| block.text.replace("$ ", ""));
    let export = connect.lines().next().context("no URL")?;
    machines
        .run(&format!("{certify}\nstarling cert node kv-4"))
        .await?;
    for (number, zone) in (1..=4).zip(["a", "b", "c", "a"]) {
        let config = config
            .text
            .replace("name = \"kv-1\"", &format!("name = \"kv-{number}\""));
        machines
            .install(number, &config.replace("\"a\"", &format!("\"{zone}\"")))
            .await?;
    }
    (1..=2).try_for_each(|number| machines.start(number, "exec starling server"))?;
    let waiting = until("a command says who is missing", async || {
        let said = machines
            .run(&format!("{export}\nstarling status 2>&1 || true"))
            .await
            .ok()?;
        said.contains("waiting for kv-3.example:7401")
            .then_some(said)
    })
    .await?;
    ensure!(!waiting.contains("starling init"), "{waiting}");

    machines.start(3, "exec starling server")?;
    until("the last step succeeds", async || {
        machines.run(&connect).await.ok()
    })
    .await?;
    machines.wait_until_all_answer(export, 3).await?;
    // The plan of the cluster has no address for a node that comes later.
    machines.start(4, "exec starling server")?;
    machines.wait_until_all_answer(export, 4).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_of_the_compose_file_forms() -> anyhow::Result<()> {
    let Some(mut machines) = Machines::enter("the_cluster_of_the_compose_file_forms").await? else {
        return Ok(());
    };
    let file = fs::read_to_string(root().join("deploy/compose.yaml"))?;
    let file = file.replace("$$", "$").replace("\\\n    ", "");
    let variables = lines_below(&file, "x-environment: &environment")?;
    let exports = variables
        .iter()
        .map(|line| format!("export {}\n", line.replacen(": ", "=", 1)));
    let exports: String = exports.collect();
    let certify = lines_below(&file, "      - |")?.join("\n");
    let serve = lines_below(&file, "    - >-")?.join(" ");
    let check = lines_below(&file, "      - >-")?.join(" ");
    // There is no user `starling` here.
    machines
        .run(&format!("chown() {{ :; }}\n{certify}"))
        .await?;
    for number in 1..=3 {
        machines
            .run(&format!("cp -r /etc/starling kv-{number}"))
            .await?;
        machines.start(number, &format!("{exports}HOSTNAME=kv-{number}\n{serve}"))?;
    }
    machines.wait_until_all_answer(&exports, 3).await?;
    let grant = format!("{exports}starling access grant shop read carts --timeout 60s");
    ensure!(machines.run(&grant).await?.starts_with("granted: "));
    fs::write(machines.directory.join("check"), check)?;
    machines
        .run(&format!("{} bash check", machines.launcher(1)))
        .await
        .map(drop)
}

impl Machines {
    /// Returns the machines if the test of this name runs in its sandbox. If not, it has nothing
    /// left to do.
    async fn enter(test: &str) -> anyhow::Result<Option<Self>> {
        match enter(&format!("platform::installation::{test}"))? {
            Sandbox::Inside => {}
            Sandbox::Done => return Ok(None),
            Sandbox::Unavailable(reason) => {
                return print_notice(&format!("SKIPPED {test}: {reason}")).map(|()| None);
            }
        }
        let machines = Self {
            directory: env::temp_dir(),
            network: Network::make(4)?,
            servers: Vec::new(),
        };
        let line = |number: usize| {
            let address = machines.network.address(number - 1);
            format!("{address} kv-{number} kv-{number}.example\n")
        };
        let names: String = (1..=4).map(line).collect();
        fs::create_dir_all(machines.directory.join("etc/starling"))?;
        fs::write(
            machines.directory.join("etc/hosts"),
            format!("127.0.0.1 localhost\n{names}"),
        )?;
        fs::write(
            machines.directory.join("etc/nsswitch.conf"),
            "hosts: files\n",
        )?;
        machines.run("mount --bind etc /etc").await?;
        Ok(Some(machines))
    }

    /// Copies the certificates and the configuration to a machine.
    async fn install(&self, number: usize, config: &str) -> anyhow::Result<()> {
        let name = format!("kv-{number}");
        self.run(&format!(
            "mkdir {name}; cp certs/ca.pem {name}
             cp certs/{name}.pem {name}/node.pem; cp certs/{name}.key {name}/node.key"
        ))
        .await?;
        Ok(fs::write(
            self.directory.join(name).join("starling.toml"),
            config,
        )?)
    }

    /// Starts the server of a machine with a script.
    fn start(&mut self, number: usize, script: &str) -> anyhow::Result<()> {
        let script = format!("mount --bind kv-{number} /etc/starling\n{script}");
        let launch = format!("exec {} sh -euc \"$SCRIPT\"", self.launcher(number));
        let mut server = shell(&launch, &self.directory)?;
        let data = self.directory.join(format!("data-{number}"));
        server
            .env("SCRIPT", script)
            .env("STARLING_LOG", "warn")
            .stdout(Stdio::null())
            .env("STARLING_NODE_DATA_DIR", data);
        self.servers.push(server.spawn()?);
        Ok(())
    }

    /// Waits until a client that has any one node as its seed gets an answer from all of them.
    async fn wait_until_all_answer(&self, exports: &str, nodes: usize) -> anyhow::Result<()> {
        for seed in 1..=nodes {
            let url = format!("starling://kv-{seed}/?${{STARLING_URL#*\\?}}");
            let status = format!("{exports}\nstarling status --json --seed \"{url}\"");
            until(&format!("all answer a client of kv-{seed}"), async || {
                let status: Value = serde_json::from_str(&self.run(&status).await.ok()?).ok()?;
                let members = status["members"].as_array()?.iter();
                let answering =
                    members.filter(|member| member["reachable"] == true && member["address"] != "");
                (answering.count() == nodes).then_some(())
            })
            .await?;
        }
        Ok(())
    }

    fn launcher(&self, number: usize) -> String {
        let words = self.network.launcher(number - 1);
        words.join(" ".as_ref()).to_string_lossy().into_owned()
    }

    async fn run(&self, script: &str) -> anyhow::Result<String> {
        run(script, &self.directory).await
    }
}

/// Returns the lines of a YAML text that are indented below the first line that is `heading`.
fn lines_below<'a>(text: &'a str, heading: &str) -> anyhow::Result<Vec<&'a str>> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let lines = text.lines().skip_while(|line| *line != heading).skip(1);
    let below = lines.take_while(|line| indent(line) > indent(heading));
    let below: Vec<&str> = below.map(str::trim_start).collect();
    ensure!(!below.is_empty(), "nothing stands below {heading:?}");
    Ok(below)
}
