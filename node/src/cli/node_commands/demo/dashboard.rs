//! The dashboard of the demo: a gateway in this process, its controls, and a load to watch.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::ensure;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::cluster::DemoCluster;
use super::ring_changes;
use super::steps::Steps;
use client_commands::text::shell_word;
use gateway::{Control, Demo, Pressed, Server, Settings, new_secret};
use starling::{Client, ErrorKind, Kind};

/// A gateway that runs until this is dropped.
#[derive(Debug)]
pub(super) struct Dashboard {
    /// Its address, or on a terminal the link that signs in.
    link: String,
    token_file: String,
    redis_port: u16,
    /// How programs in other languages connect.
    pub(super) variables: [(&'static str, String); 3],
    controls: mpsc::Receiver<Pressed>,
    _tasks: JoinSet<()>,
}

impl Dashboard {
    pub(super) async fn start(client: &Client, cluster: &DemoCluster) -> anyhow::Result<Self> {
        let token = new_secret()?;
        let file = cluster.directory().join("gateway.token");
        let mut options = File::options();
        writeln!(
            options
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&file)?,
            "{token}"
        )?;
        let (sender, controls) = mpsc::channel(1);
        let has_load = Arc::<AtomicBool>::default();
        let demo = Some(Demo {
            controls: sender,
            has_load: Arc::clone(&has_load),
        });
        let settings = Settings {
            demo,
            ..Settings::default()
        };
        let server = Server::bind(
            (Ipv4Addr::LOCALHOST, 0).into(),
            None,
            client.clone(),
            token.as_str(),
            settings,
        )
        .await?;
        let is_terminal = io::stdout().is_terminal() && io::stderr().is_terminal();
        let link = if is_terminal {
            server.new_link()?
        } else {
            server.url()
        };
        let gateway_url = server.url();
        let mut tasks = JoinSet::new();
        tasks.spawn(server.serve(std::future::pending()));
        let front = redis_front::Server::bind(
            (Ipv4Addr::LOCALHOST, 0).into(),
            None,
            client.clone(),
            token.as_str(),
            redis_settings(),
        )
        .await?;
        let redis_port = front.address().port();
        tasks.spawn(async move {
            front
                .serve(std::future::pending())
                .await
                .unwrap_or_default();
        });
        tasks.spawn(load(client.clone(), has_load));
        Ok(Self {
            link,
            token_file: file.display().to_string(),
            redis_port,
            variables: [
                ("GATEWAY_URL", gateway_url),
                (
                    "REDIS_URL",
                    format!("redis://default:{token}@127.0.0.1:{redis_port}/0"),
                ),
                ("TOKEN", token),
            ],
            controls,
            _tasks: tasks,
        })
    }

    pub(super) fn announce(&self, steps: &Steps) -> anyhow::Result<()> {
        steps.plain(format_args!("  dashboard {}", self.link))?;
        steps.plain(format_args!("  token     {}", self.token_file))?;
        steps.plain(format_args!(
            "  redis     REDISCLI_AUTH=$(cat {}) valkey-cli -p {}",
            shell_word(&self.token_file),
            self.redis_port
        ))
    }

    /// Waits for the next control. If the future is dropped, none is lost.
    pub(super) async fn next(&mut self) -> Pressed {
        match self.controls.recv().await {
            Some(pressed) => pressed,
            None => std::future::pending().await,
        }
    }
}

fn redis_settings() -> redis_front::Settings {
    redis_front::Settings {
        strong_prefixes: ["lock:".to_owned()].into(),
        // A demo may continue with the data of an earlier release, and has no `--strict`.
        makes_strict: true,
        ..redis_front::Settings::default()
    }
}

/// Carries out a control.
pub(super) async fn obey((control, result): Pressed, client: &Client, cluster: &mut DemoCluster) {
    let done = async {
        match control {
            Control::Kill(name) => cluster.kill(cluster.find(&name)?).await,
            Control::Start(name) => cluster.start(cluster.find(&name)?).await,
            Control::Add => {
                ensure!(
                    cluster.len() < MAX_NODES,
                    "a demo has {MAX_NODES} nodes at most"
                );
                ring_changes::join(client, cluster).await.map(drop)
            }
        }
    };
    // The browser may have left.
    result.send(done.await).ok();
}

/// Counts visits of a thousand pages, and reads them, while the switch is on.
async fn load(client: Client, has_load: Arc<AtomicBool>) {
    let mut requests = JoinSet::new();
    loop {
        let is_on = has_load.load(Relaxed);
        tokio::time::sleep(Duration::from_millis(if is_on { 10 } else { 200 })).await;
        while requests.try_join_next().is_some() {}
        if is_on && requests.len() < 64 {
            requests.spawn(visit(client.clone()));
        }
    }
}

async fn visit(client: Client) -> Result<(), starling::Error> {
    let page = || {
        client
            .bucket(LOAD)
            .counter(format!("page-{}", fastrand::u32(..1_000)))
    };
    match page().add(1).await {
        Err(error) if error.kind() == ErrorKind::UnknownBucket => client
            .create_bucket(LOAD)
            .kind(Kind::Counter)
            .await
            .map(drop)?,
        added => added.map(drop)?,
    }
    page().read().await?;
    page().read().await.map(drop)
}

const LOAD: &str = "demo-load";
const MAX_NODES: usize = 16;
