//! Revoked private keys stay revoked in a new cluster of the same authority.

use std::fs;

use anyhow::ensure;

use super::guards::form_again;
use super::{back_up, run, says, single_node};
use starling::Right;
use starling::transport::{Alpn, TransportError};
use starling_node::authority::CertificateFiles;
use starling_tests::access::everywhere;
use starling_tests::cluster::Cluster;
use starling_tests::raw::Raw;

async fn revoke(cluster: &Cluster, files: &CertificateFiles) -> anyhow::Result<()> {
    let line = format!("cert revoke {}", files.certificate.display());
    run(cluster, &[&line]).await
}

async fn is_revoked(cluster: &Cluster, files: &CertificateFiles) -> bool {
    let connected = Raw::connect(cluster, Some(files), Alpn::Client).await;
    matches!(connected, Err(TransportError::Revoked { .. }))
}

/// Gives the client `timer` the right `backup`, and `shop` the rights of a restore.
async fn enforce_rules(cluster: &Cluster) -> anyhow::Result<()> {
    let admin = cluster.client().await?;
    let rights = [Right::Read, Right::Write, Right::Manage];
    everywhere(|| admin.grant("timer", &[Right::Backup], &[])).await?;
    everywhere(|| admin.grant("shop", &rights, &["*"])).await?;
    everywhere(|| admin.enforce_access(true)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_of_all_buckets_revokes_the_keys_or_names_them() -> anyhow::Result<()> {
    let mut cluster = single_node(1).await?;
    let [timer, shop, leaked] =
        ["timer", "shop", "leaked"].map(|it| cluster.certificates().client(it));
    let (timer, shop, leaked) = (timer?, shop?, leaked?);
    enforce_rules(&cluster).await?;
    run(&cluster, &["bucket create b", "put b k v"]).await?;
    let (before_the_leak, _) = back_up(&cluster, "r").await?;
    revoke(&cluster, &leaked).await?;
    let created = cluster.run_line_as(&timer, "backup create r").await?;
    created.expect(0, &[])?;
    // The cluster of the backup has its revocations, so no admin is needed.
    let same = cluster.run_line_as(&shop, "restore r --missing").await?;
    same.expect(0, &["1 equal"])?;

    form_again(&mut cluster).await?;
    enforce_rules(&cluster).await?;
    says(&cluster, "restore r --bucket b --into copy", 0, &[]).await?;
    says(&cluster, "restore r --dry-run", 0, &[]).await?;
    ensure!(!is_revoked(&cluster, &leaked).await);
    let denied = cluster.run_line_as(&shop, "restore r").await?;
    denied.expect(1, &["1 created", "client/leaked is not revoked"])?;
    says(&cluster, "get b k", 0, &["v"]).await?;

    let older = format!("restore r --missing --backup {before_the_leak}");
    says(&cluster, &older, 0, &["will revoke 1 private key"]).await?;
    ensure!(is_revoked(&cluster, &leaked).await);

    let other = single_node(1).await?;
    let repository = cluster.directory().join("r");
    run(&other, &[&format!("restore {}", repository.display())]).await?;
    ensure!(
        other
            .client()
            .await?
            .access_list()
            .await?
            .revoked
            .is_empty()
    );
    cluster.finish().and(other.finish())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_cuts_off_neither_itself_nor_a_member() -> anyhow::Result<()> {
    let mut cluster = single_node(1).await?;
    let issue = "cert client former --admin -d certificates";
    run(&cluster, &["bucket create b", "put b k v", issue]).await?;
    let folder = cluster.directory().join("certificates");
    let former = CertificateFiles {
        certificate: folder.join("former.pem"),
        private_key: folder.join("former.key"),
    };
    let leaked = cluster.certificates().client("leaked")?;
    let member = cluster.nodes()[0].config().certificate.clone();
    let old = CertificateFiles {
        certificate: folder.join("old.pem"),
        private_key: folder.join("old.key"),
    };
    cluster.node(0).kill()?;
    fs::copy(&member.certificate, &old.certificate)?;
    fs::rename(&member.private_key, &old.private_key)?;
    run(&cluster, &["cert node n1 --renew -d certificates"]).await?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    for files in [&former, &leaked, &old] {
        revoke(&cluster, files).await?;
    }
    back_up(&cluster, "r").await?;

    fs::rename(&old.certificate, &member.certificate)?;
    fs::rename(&old.private_key, &member.private_key)?;
    form_again(&mut cluster).await?;
    let restored = cluster.run_line_as(&former, "restore r").await?;
    let named = ["admin/former is not revoked", "n1 uses this key"];
    restored.expect(1, &named)?;
    restored.expect(1, &["1 created", "2 revoked private keys"])?;
    ensure!(is_revoked(&cluster, &leaked).await && !is_revoked(&cluster, &former).await);
    cluster.finish()
}
