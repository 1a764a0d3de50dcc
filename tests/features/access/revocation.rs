//! Revoked keys of clients and of nodes, while the rules are not enforced.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use anyhow::ensure;

use super::{connect, denial, everywhere, until_logged};
use starling::transport::{Alpn, Pem, TransportError};
use starling::{Client, Error, ErrorKind, Kind};
use starling_node::authority::CertificateFiles;
use starling_tests::cluster::{Cluster, Options, PATIENCE, until};
use starling_tests::raw::Raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_is_revoked_under_load_stops_working_and_no_other_does() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client().await?;
    admin.create_bucket("hits").kind(Kind::Counter).await?;
    let mut leaked = cluster.certificates().client("shop")?;
    for file in [&mut leaked.certificate, &mut leaked.private_key] {
        fs::rename(&file, file.with_added_extension("leaked"))?;
        file.add_extension("leaked");
    }
    let renewed = cluster.certificates().client("shop")?;
    let idle = Raw::connect(&cluster, Some(&leaked), Alpn::Client).await?;
    let thief = Load::start(connect(&cluster, &leaked).await?, "thief");
    let shop = Load::start(connect(&cluster, &renewed).await?, "shop");
    thief.goes_on().await?;

    let revoke = format!("cert revoke {}", leaked.certificate.display());
    cluster
        .run_line_as(&renewed, &revoke)
        .await?
        .expect(1, &["is not an admin"])?;
    let revoked = until("all nodes confirm", async || {
        cluster
            .run_line(&revoke)
            .await
            .ok()
            .filter(|output| output.code != 3)
    });
    revoked.await?.expect(0, &["the key of client/shop"])?;
    // QUIC does not promise to deliver the reason of a close. A new connection is always told.
    let closed = tokio::time::timeout(PATIENCE, idle.connection.closed()).await?;
    let reasons = ["was revoked", "had dropped the connection"];
    let closed = closed.to_string();
    ensure!(reasons.iter().any(|why| closed.contains(why)), "{closed}");
    let stopped = denial(tokio::time::timeout(PATIENCE, thief.task).await??)?;
    ensure!(stopped.to_string().contains("revoked"), "{stopped}");
    let stolen = admin.bucket("hits").counter("thief").read().r(3).await?;
    shop.goes_on().await?;
    shop.is_over.store(true, Ordering::Relaxed);
    shop.task.await??;
    let count = async |key| admin.bucket("hits").counter(key).read().r(3).await;
    ensure!(count("shop").await?.value() == shop.done.load(Ordering::Relaxed));
    ensure!(count("thief").await?.value() == stolen.value());
    let entry = [
        ("who", "client/shop"),
        ("action", "connect"),
        ("result", "denied"),
    ];
    until_logged(&cluster, &entry).await?;

    revoke_while_a_node_is_down(cluster, &leaked, &renewed).await
}

/// A node that is down is named, and refuses both keys when it is back.
async fn revoke_while_a_node_is_down(
    mut cluster: Cluster,
    leaked: &CertificateFiles,
    renewed: &CertificateFiles,
) -> anyhow::Result<()> {
    cluster.node(0).kill()?;
    let revoke = format!("cert revoke {}", renewed.certificate.display());
    cluster
        .run_line(&revoke)
        .await?
        .expect(3, &["not confirmed by n1"])?;
    cluster.node(0).start()?;
    let refuses = async |files| {
        let refusal = Raw::connect(&cluster, Some(files), Alpn::Client)
            .await
            .err();
        refusal.filter(|error| matches!(error, TransportError::Revoked { .. }))
    };
    until("n1 refuses the key from its disk", || refuses(leaked)).await?;
    until("n1 refuses the key from its peers", || refuses(renewed)).await?;
    let authority = format!(
        "cert revoke {}",
        cluster.certificates().authority_file().display()
    );
    cluster
        .run_line(&authority)
        .await?
        .expect(1, &["cert ca --renew"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_revoked_key_is_cut_off_until_it_has_a_new_one() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client().await?;
    let first = &cluster.nodes()[0];
    let third = &cluster.nodes()[2];
    let files = &third.config().certificate;
    let pem = Pem::Text(fs::read(&files.certificate)?);
    let refused = admin.revoke_key(&pem).on_node(third.id()).await.err();
    ensure!(refused.is_some_and(|error| error.to_string().contains("n3 uses this key")));
    everywhere(|| admin.revoke_key_accepting_outage(&pem)).await?;
    let refusal = Raw::connect(&cluster, Some(files), Alpn::Peer).await.err();
    ensure!(
        matches!(refusal, Some(TransportError::Revoked { .. })),
        "{refusal:?}"
    );
    let note = async || {
        let status = admin.node_status().on_node(first.id()).await.ok()?.status;
        let mut members = status.members.into_iter();
        members
            .find(|member| member.name == "n3")
            .map(|member| (member.reachable, member.note))
    };
    until("n1 does not talk to n3", async || {
        note()
            .await
            .filter(|(is_reachable, note)| !is_reachable && note.contains("revoked"))
    })
    .await?;

    fs::remove_file(&files.private_key)?;
    let renew = cluster.run_line("cert node n3 --renew -d certificates");
    renew.await?.expect(0, &[])?;
    until("n3 is back", async || note().await.filter(|note| note.0)).await?;
    admin.create_bucket("carts").await?;
    let put = async || admin.bucket("carts").put("ada", "milk").w(3).await.ok();
    until("all three take a write", put).await?;
    cluster.finish()
}

/// A client that increments a counter until it is told to stop, or is denied.
struct Load {
    done: Arc<AtomicI64>,
    is_over: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<Result<(), Error>>,
}

impl Load {
    fn start(client: Client, key: &'static str) -> Self {
        let done = Arc::<AtomicI64>::default();
        let is_over = Arc::<AtomicBool>::default();
        let count = Arc::clone(&done);
        let stop = Arc::clone(&is_over);
        let task = tokio::spawn(async move {
            let counter = client.bucket("hits").counter(key);
            while !stop.load(Ordering::Relaxed) {
                let id = client.next_operation();
                while let Err(error) = counter.add(1).operation_id(id).await {
                    if error.kind() == ErrorKind::Denied {
                        return Err(error);
                    }
                }
                count.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        });
        Self {
            done,
            is_over,
            task,
        }
    }

    async fn goes_on(&self) -> anyhow::Result<()> {
        let done = || self.done.load(Ordering::Relaxed);
        let enough = done() + 50;
        until("more writes", async || (done() >= enough).then_some(())).await
    }
}
