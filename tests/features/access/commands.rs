//! An operator closes an open cluster step by step, and creates one that is closed from the start.

use anyhow::ensure;

use super::{audit_log, connect, denial, everywhere, until_logged};
use starling::Right;
use starling_node::authority::CertificateFiles;
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_cluster_is_audited_granted_and_enforced() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let shop = cluster.certificates().client("shop")?;
    let as_admin = async |line| cluster.run_line(line).await;
    let as_shop = async |line| cluster.run_line_as(&shop, line).await;
    as_shop("bucket create carts").await?.expect(0, &[])?;
    as_admin("bucket create payroll --n 1")
        .await?
        .expect(0, &[])?;
    as_shop("put carts ada top-secret").await?.expect(0, &[])?;
    as_shop("get carts ada").await?.expect(0, &["top-secret"])?;
    as_shop("access grant shop all '*'")
        .await?
        .expect(1, &["client/shop is not an admin"])?;
    as_shop("upgrade finish")
        .await?
        .expect(1, &["is not an admin"])?;
    let status = until("a healthy cluster", async || {
        as_admin("status")
            .await
            .ok()
            .filter(|output| output.code == 0)
    });
    status.await?.expect(0, &["the cluster is open"])?;
    let suggested = "starling access grant shop read,write,manage carts";
    let audit = until("a complete audit", async || {
        as_admin("access audit")
            .await
            .ok()
            .filter(|output| output.code == 0)
    });
    audit.await?.expect(0, &["would be refused", suggested])?;

    as_admin("access grant shop read,write carts 'shop-*'")
        .await?
        .expect(0, &["granted, with no effect yet", "access enforce"])?;
    as_admin("access grant shop read payroll")
        .await?
        .expect(0, &[])?;
    as_admin("access revoke shop read payroll")
        .await?
        .expect(1, &["has no effect yet", "access enforce"])?;
    as_admin("access grant shop read crats")
        .await?
        .expect(0, &["there is no bucket crats"])?;
    as_admin("access enforce")
        .await?
        .expect(0, &["client/shop are refused now", "--undo"])?;
    let admin = cluster.client().await?;
    everywhere(|| admin.enforce_access(true)).await?;
    only_its_own_buckets(&cluster, &shop).await?;
    revoke_and_check(&cluster, &shop).await?;
    check_audit_log(&cluster).await?;
    everywhere(|| admin.enforce_access(false)).await?;
    as_shop("delete carts ada").await?.expect(0, &[])?;
    cluster.finish()
}

async fn only_its_own_buckets(cluster: &Cluster, shop: &CertificateFiles) -> anyhow::Result<()> {
    let as_shop = async |line| cluster.run_line_as(shop, line).await;
    as_shop("get carts ada").await?.expect(0, &["top-secret"])?;
    as_shop("keys carts").await?.expect(0, &["ada"])?;
    for line in [
        "get payroll ada",
        "keys payroll",
        "export payroll",
        "inspect payroll ada",
    ] {
        as_shop(line)
            .await?
            .expect(1, &["access grant shop read payroll"])?;
    }
    let admin = cluster.client().await?;
    cluster
        .run_line("put payroll bob 1 --sort may")
        .await?
        .expect(0, &[])?;
    everywhere(|| admin.grant("shop", &[Right::Write], &["payroll"])).await?;
    let deleted = as_shop("delete payroll bob").await?;
    ensure!(deleted.code == 0 && deleted.err.is_empty(), "{deleted:?}");
    everywhere(|| admin.revoke("shop", &[Right::Write], &["payroll"])).await?;
    as_shop("put payroll eve top-secret")
        .await?
        .expect(1, &["lacks `write`"])?;
    as_shop("status")
        .await?
        .expect(1, &["access grant shop monitor`"])?;
    as_shop("backup create denied/nightly")
        .await?
        .expect(1, &["access grant shop backup"])?;
    ensure!(!cluster.directory().join("denied").exists());
    let list = as_shop("bucket list").await?;
    ensure!(
        list.out.contains("carts") && !list.out.contains("payroll"),
        "{list:?}"
    );
    everywhere(|| admin.grant("shop", &[Right::Monitor], &[])).await?;
    let status = as_shop("status --json").await?;
    ensure!(
        status.out.contains(r#""access_enforced":true"#),
        "{status:?}"
    );
    ensure!(
        status.out.contains("(hidden)") && !status.out.contains("payroll"),
        "{status:?}"
    );
    as_shop("node drain n1")
        .await?
        .expect(1, &["is not an admin"])
}

async fn revoke_and_check(cluster: &Cluster, shop: &CertificateFiles) -> anyhow::Result<()> {
    let as_admin = async |line| cluster.run_line(line).await;
    let as_shop = async |line| cluster.run_line_as(shop, line).await;
    let admin = cluster.client().await?;
    let revoke = "starling access revoke shop read 'shop-*'";
    as_admin("access revoke shop read shop-1")
        .await?
        .expect(1, &[revoke])?;
    as_admin("access revoke shop write carts")
        .await?
        .expect(0, &["revoked: shop write carts"])?;
    everywhere(|| admin.revoke("shop", &[Right::Write], &["carts"])).await?;
    as_shop("delete carts ada")
        .await?
        .expect(1, &["access grant shop write carts"])?;
    as_admin("access revoke shop all payroll")
        .await?
        .expect(0, &["was not granted: shop read,write,manage payroll"])?;
    let both = shop.certificate.with_extension("both");
    let own = &shop.certificate;
    std::fs::write(&both, std::fs::read_to_string(own)?.repeat(2))?;
    let revoke_both = format!("cert revoke {}", both.display());
    let refused = cluster.run_line(&revoke_both).await?;
    refused.expect(1, &["several certificates"])?;
    as_admin("access check shop read shop-1")
        .await?
        .expect(0, &["by the grant on shop-*"])?;
    as_shop("access check shop write carts")
        .await?
        .expect(1, &["no: shop lacks"])?;
    let listed = r#"{"buckets":"shop-*","client":"shop","rights":["read","write"]}"#;
    as_admin("access list --json")
        .await?
        .expect(0, &[listed, r#""enforced":true"#])?;
    Ok(())
}

async fn check_audit_log(cluster: &Cluster) -> anyhow::Result<()> {
    for [who, action, details, result] in [
        ["client/shop", "create_bucket", "carts kind=value n=3", "ok"],
        [
            "client/shop",
            "change_access",
            "grant shop read,write,manage,monitor,backup '*'",
            "denied",
        ],
        [
            "admin/test",
            "change_access",
            "grant shop read,write carts 'shop-*'",
            "ok",
        ],
        [
            "admin/test",
            "change_access",
            "revoke shop read shop-1",
            "bad_request",
        ],
        ["client/shop", "write", "payroll", "denied"],
    ] {
        let fields = [
            ("who", who),
            ("action", action),
            ("details", details),
            ("result", result),
        ];
        until_logged(cluster, &fields).await?;
    }
    until_logged(cluster, &[("action", "init"), ("result", "ok")]).await?;
    let text = format!("{:?}", audit_log(cluster)?);
    ensure!(
        !text.contains("top-secret") && !text.contains("eve\""),
        "{text}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_enforces_from_the_start_and_after_a_restart() -> anyhow::Result<()> {
    let options = Options {
        nodes: 1,
        ..Options::default()
    };
    let mut cluster = Cluster::start_uninitialised(options).await?;
    let node = &cluster.nodes()[0];
    let config = node.config_file().display().to_string();
    let init = format!(
        "init -c {config} --partition-bits 4 --n 1 --member {}",
        node.member()
    );
    let formed = cluster.run_line(&init).await?;
    formed.expect(0, &["rules are enforced", "cert client NAME --admin"])?;
    let again = cluster.run_line(&format!("{init} --open")).await?;
    again.expect(0, &["keeps its settings"])?;
    cluster.wait_ready().await?;
    // The node's own certificate is enough to set everything up.
    let node = cluster.nodes()[0].config().certificate.clone();
    for line in [
        "bucket create carts",
        "access grant shop write carts",
        "ring weight n1 50 --apply",
    ] {
        cluster.run_line_as(&node, line).await?.expect(0, &[])?;
    }
    let by = format!("node/{}", cluster.nodes()[0].id());
    cluster.run_line("ring history").await?.expect(0, &[&by])?;
    cluster
        .run_line("upgrade finish")
        .await?
        .expect(0, &["already"])?;
    cluster.node(0).kill()?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    let shop = connect(&cluster, &cluster.certificates().client("shop")?).await?;
    shop.bucket("carts").put("ada", "milk").await?;
    let denied = denial(shop.bucket("carts").get("ada").await)?;
    ensure!(denied.attempts() == 1 && !denied.is_retryable(), "{denied}");
    cluster.finish()
}
