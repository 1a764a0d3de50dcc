//! Runs the commands of the chart's pods in network namespaces, with `/etc/hosts` as the DNS of
//! Kubernetes and directories as its volumes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::process::{Child, Command};

use super::output_of;
use crate::examples::page::root;
use starling_tests::cluster::{fetch, outside_program, print_notice, starling, until};
use starling_tests::netns::{Network, Sandbox, enter};

const NODES: &str = "kv.default.svc.cluster.local";

struct Kubernetes {
    helm: PathBuf,
    directory: PathBuf,
    network: Network,
    /// By ordinal: the namespace and the process.
    pods: BTreeMap<usize, (usize, Child)>,
    used_namespaces: usize,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_pods_form_a_cluster_restart_with_new_addresses_and_scale_up() -> anyhow::Result<()> {
    let Some(helm) = outside_program("helm")? else {
        return Ok(());
    };
    match enter("platform::chart::its_pods_form_a_cluster_restart_with_new_addresses_and_scale_up")?
    {
        Sandbox::Inside => {}
        Sandbox::Done => return Ok(()),
        Sandbox::Unavailable(reason) => {
            return print_notice(&format!("SKIPPED the chart: {reason}"));
        }
    }
    let mut cluster = Kubernetes::new(helm, env::temp_dir()).await?;
    cluster.scale(3).await?;
    cluster.wait_until_healthy().await?;
    cluster
        .kv("bucket create carts && kv put carts ada tea")
        .await?;
    cluster.drain_in_turn().await?;
    cluster.scale(5).await?;
    for name in ["kv-3", "kv-4"] {
        let join = format!("ring join {name}");
        until(&join, async || cluster.kv(&join).await.ok()).await?;
    }
    cluster.kv("ring apply").await?;
    cluster.wait_until_healthy().await?;
    ensure!(cluster.kv("get carts ada").await?.trim() == "tea");
    let status = cluster.kv("status").await?;
    ensure!(
        status.contains("zone-0") && status.contains("5 nodes"),
        "{status}"
    );

    cluster.kv("access grant client backup").await?;
    let job = cluster.render("backup", 5).await?;
    let mut backup = cluster.command(&job["spec"]["jobTemplate"], 0, 8)?;
    output_of(&mut backup).await?;
    ensure!(
        cluster
            .kv("backup list repository --max-age 1h")
            .await
            .is_ok()
    );
    cluster
        .kv("access grant client read,write,manage redis-*")
        .await?;
    let tls = rcgen::generate_simple_self_signed([cluster.network.address(8).to_string()])?;
    let secret = cluster.directory.join("serving");
    fs::create_dir(&secret)?;
    fs::write(secret.join("tls.crt"), tls.cert.pem())?;
    fs::write(secret.join("tls.key"), tls.signing_key.serialize_pem())?;
    for (name, scheme, port) in [("gateway", "https", 7490), ("redis", "http", 7491)] {
        let _pod = cluster
            .command(&cluster.render(name, 5).await?, 0, 8)?
            .spawn()?;
        let address = SocketAddr::new(cluster.network.address(8), port);
        let probe =
            format!("curl -sSf --noproxy '*' --cacert serving/tls.crt {scheme}://{address}/readyz");
        until(&format!("{name} is ready"), async || {
            cluster.shell(&probe).await.ok()
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn any_release_name_gives_valid_names_and_every_pod_gets_its_settings() -> anyhow::Result<()>
{
    let Some(helm) = outside_program("helm")? else {
        return Ok(());
    };
    let values = format!(
        "{VALUES},imagePullSecrets[0].name=registry,tolerations[0].key=pool,\
         backup.serviceAccountName=backups,backup.credentialsSecret="
    );
    let longest = "k".repeat(53);
    for (release, name) in [
        ("my.kv", "my-kv"),
        ("1kv", "kv-1kv"),
        ("yes", "yes"),
        (&longest, &longest[..52]),
    ] {
        let mut command = Command::new(&helm);
        command
            .args(["template", release])
            .arg(root().join("deploy/helm"));
        let text = output_of(command.args(["--set", &values])).await?;
        for (wanted, times) in [
            (&*format!("\n  name: \"{name}\"\n"), 4),
            (&format!("\n  name: {name}-gateway\n"), 2),
            (&format!("\n  name: {name}-redis\n"), 2),
            (&format!("\n  name: {name:.45}-backup\n"), 1),
            ("- name: registry\n", 4),
            ("- key: pool\n", 4),
            (" cpu: ", 4),
            ("serviceAccountName: \"backups\"", 1),
            ("--instance-credentials", 2),
        ] {
            ensure!(text.matches(wanted).count() == times, "{wanted} in {text}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_gateway_or_front_needs_tls_or_the_choice_of_plain_text() -> anyhow::Result<()> {
    let Some(helm) = outside_program("helm")? else {
        return Ok(());
    };
    for name in ["gateway", "redis"] {
        let render = async |setting: &str| {
            let mut command = Command::new(&helm);
            command
                .args(["template", "kv"])
                .arg(root().join("deploy/helm"));
            let values = format!("{name}.enabled=true,{name}.{setting}");
            output_of(command.args(["--set", &values])).await
        };
        let refused = render("replicas=1").await.err().context("it is rendered")?;
        ensure!(
            refused
                .to_string()
                .contains(&format!("set {name}.tlsSecret"))
        );
        let plain = render("allowPlainText=true").await?;
        ensure!(plain.contains("- --allow-plain") && !plain.contains("serving"));
        let tls = render("tlsSecret=kv-serving").await?;
        ensure!(tls.contains("secretName: \"kv-serving\"") && !tls.contains("--allow-plain"));
        ensure!(tls.contains("mountPath: /etc/starling/serving"));
        ensure!(tls.contains("scheme: HTTPS") == (name == "gateway"));
    }
    Ok(())
}

impl Kubernetes {
    async fn new(helm: PathBuf, directory: PathBuf) -> anyhow::Result<Self> {
        let chart = root().join("deploy/helm");
        output_of(Command::new(&helm).args(["lint", "--strict"]).arg(&chart)).await?;
        let cluster = Self {
            helm,
            directory,
            network: Network::make(9)?,
            pods: BTreeMap::new(),
            used_namespaces: 0,
        };
        cluster
            .shell(&format!("cp -r {} chart\n{SET_UP}", chart.display()))
            .await?;
        Ok(cluster)
    }

    /// Returns one template of the chart as JSON, which Helm itself converts it to.
    async fn render(&self, template: &str, replicas: usize) -> anyhow::Result<Value> {
        let include = format!(r#"include "starling/templates/{template}.yaml" ."#);
        fs::write(
            self.directory.join("chart/templates/json.yaml"),
            format!("{{{{ {include} | fromYaml | toJson }}}}"),
        )?;
        let values = format!("replicas={replicas},{VALUES}");
        let mut command = Command::new(&self.helm);
        command.args([
            "template",
            "kv",
            "chart",
            "-n",
            "default",
            "-s",
            "templates/json.yaml",
            "--set",
            &values,
        ]);
        let text = output_of(command.current_dir(&self.directory)).await?;
        Ok(serde_json::from_str(
            text.lines()
                .find(|line| line.starts_with('{'))
                .context("no JSON")?,
        )?)
    }

    /// Stops each pod as soon as the one before is ready, as the disruption budget allows. DNS
    /// learns the address of a pod only after the next one has gone.
    async fn drain_in_turn(&mut self) -> anyhow::Result<()> {
        for ordinal in (0..3).rev() {
            let (_, mut pod) = self.pods.remove(&ordinal).context("no pod")?;
            self.shell(&format!("kill {}", pod.id().context("it has ended")?))
                .await?;
            ensure!(pod.wait().await?.success());
            self.kv(&format!("put carts drain-{ordinal} x")).await?;
            self.publish_addresses()?;
            self.start_pods(3).await?;
            self.wait_until_ready().await?;
        }
        self.publish_addresses()?;
        self.wait_until_healthy().await
    }

    async fn scale(&mut self, replicas: usize) -> anyhow::Result<()> {
        self.start_pods(replicas).await?;
        self.publish_addresses()
    }

    /// Starts the pods that are missing, each with a new address.
    async fn start_pods(&mut self, replicas: usize) -> anyhow::Result<()> {
        let map = self.render("configmap", replicas).await?;
        let set = self.render("statefulset", replicas).await?;
        for ordinal in 0..replicas {
            if self.pods.contains_key(&ordinal) {
                continue;
            }
            let config = self.directory.join(format!("kv-{ordinal}/config"));
            fs::create_dir_all(&config)?;
            let text = map["data"]["starling.toml"]
                .as_str()
                .context("no configuration")?;
            fs::write(config.join("starling.toml"), self.mounted(text, ordinal))?;
            let pod = self.command(&set, ordinal, self.used_namespaces)?.spawn()?;
            self.pods.insert(ordinal, (self.used_namespaces, pod));
            self.used_namespaces += 1;
        }
        Ok(())
    }

    fn publish_addresses(&self) -> anyhow::Result<()> {
        let line = |(ordinal, (at, _)): (_, &(usize, _))| {
            format!(
                "{} {NODES} kv-{ordinal}.{NODES}\n",
                self.network.address(*at)
            )
        };
        Ok(fs::write(
            self.directory.join("hosts"),
            self.pods.iter().map(line).collect::<String>(),
        )?)
    }

    /// Returns the command of a workload's container, with its environment.
    fn command(
        &self,
        workload: &Value,
        ordinal: usize,
        namespace: usize,
    ) -> anyhow::Result<Command> {
        let container = &workload["spec"]["template"]["spec"]["containers"][0];
        let launcher = self.network.launcher(namespace);
        let pod = format!("kv-{ordinal}");
        let mut command = self.program(&launcher[0])?;
        let words = container["command"]
            .as_array()
            .context("no command")?
            .iter();
        command
            .args(&launcher[1..])
            .args(words.filter_map(|word| Some(self.mounted(word.as_str()?, ordinal))));
        for variable in container["env"].as_array().context("no environment")? {
            let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => pod.clone(),
                Some("status.podIP") => self.network.address(namespace).to_string(),
                // Only the first pod has a zone.
                Some(_) if ordinal == 0 => "Zone-0".to_owned(),
                Some(_) => String::new(),
                None => variable["value"]
                    .as_str()
                    .context("no value")?
                    .replace("$(POD)", &pod),
            };
            command.env(
                variable["name"].as_str().context("no name")?,
                self.mounted(&value, ordinal),
            );
        }
        Ok(command)
    }

    fn mounted(&self, text: &str, ordinal: usize) -> String {
        let directory = self.directory.display();
        text.replace("/etc/starling/tls", &format!("{directory}/certs"))
            .replace("/etc/starling/serving", &format!("{directory}/serving"))
            .replace(
                "/etc/starling/config",
                &format!("{directory}/kv-{ordinal}/config"),
            )
            .replace("/var/lib/starling", &format!("{directory}/kv-{ordinal}"))
    }

    async fn wait_until_ready(&self) -> anyhow::Result<()> {
        for (at, _) in self.pods.values() {
            let address = SocketAddr::new(self.network.address(*at), 7480);
            let is_ready = async || {
                fetch(address, "/readyz")
                    .await
                    .ok()
                    .filter(|answer| answer.0 == 200)
            };
            until("the pod is ready", is_ready).await?;
        }
        Ok(())
    }

    async fn wait_until_healthy(&self) -> anyhow::Result<()> {
        self.wait_until_ready().await?;
        until("the cluster is healthy", async || {
            self.kv("status").await.ok().map(drop)
        })
        .await
    }

    async fn kv(&self, line: &str) -> anyhow::Result<String> {
        let url = format!(
            "starling://{NODES}:7401/?ca=certs/ca.pem&cert=certs/ops.pem\
             &key=certs/ops.key&timeout=60s"
        );
        self.shell(&format!(
            "kv() {{ starling -s '{url}' \"$@\"; }}; kv {line}"
        ))
        .await
    }

    async fn shell(&self, script: &str) -> anyhow::Result<String> {
        output_of(self.program("sh")?.args(["-ec", script])).await
    }

    fn program(&self, name: impl AsRef<Path>) -> anyhow::Result<Command> {
        let binary = starling()?;
        let path = format!(
            "{}:{}",
            binary.parent().context("no directory")?.display(),
            env::var("PATH")?
        );
        let mut command = Command::new(name.as_ref());
        // Otherwise a name has only its first address in `/etc/hosts`.
        command
            .env("PATH", path)
            .env("RESOLV_MULTI", "on")
            .current_dir(&self.directory);
        Ok(command)
    }
}

const VALUES: &str = "cluster.partitionBits=5,gateway.enabled=true,backup.enabled=true,\
    redis.enabled=true,gateway.tlsSecret=serving,redis.tlsSecret=serving,\
    backup.repository=repository,settings.storage\\.cache=4MiB";
const SET_UP: &str = "
    starling cert ca
    starling cert node kv-0 kv-1 kv-2 kv-3 kv-4
    starling cert client ops --admin
    starling cert client client
    echo the-token-of-the-tests >certs/token
    chmod 440 certs/*
    touch hosts
    mount --bind hosts /etc/hosts
";
