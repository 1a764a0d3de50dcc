//! Named users at a front, their passwords, and its log.

use std::fs;

use anyhow::ensure;

use super::transactions::run;
use super::{Connection, Front, TOKEN, start};
use starling_tests::cluster::until;

const OLD: &str = "the-old-secret-of-the-shop";
const NEW: &str = "the-new-secret-of-the-shop";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_user_has_its_databases_and_a_password_is_rotated_without_an_outage()
-> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let file = cluster.directory().join("token");
    let users = |passwords: &[&str]| {
        format!(
            "[shop]\npasswords = {passwords:?}\naccess = 'write'\ndatabases = [1]\n\
             [reports]\npasswords = ['the-secret-of-reports']\naccess = 'read'\ndatabases = [1]\n\
             [ops]\npasswords = ['{TOKEN}']\naccess = 'flush'\ndatabases = [0, 1]\n"
        )
    };
    fs::write(&file, users(&[OLD]))?;
    let mut shop = log_in(&front, "shop", OLD).await?;
    let dialogue = "GET key = -NOPERM; KEYS * = -NOPERM; WATCH key = -NOPERM; SELECT 2 = -NOPERM; \
                    SELECT 1 = +OK; SET key 1 = +OK; FLUSHDB = -NOPERM; SCRIPT FLUSH = -NOPERM";
    run(&mut shop, "session-secret", dialogue).await?;
    let mut reports = log_in(&front, "reports", "the-secret-of-reports").await?;
    let dialogue = "SELECT 1 = +OK; GET key = 1; DEL key = -NOPERM; GETEX key EX 1 = -NOPERM; \
                    RENAME key b = -NOPERM; EVAL return 1 key = -NOPERM; MULTI = +OK; \
                    INCR key = -NOPERM; EXEC = -EXECABORT; GET key = 1";
    run(&mut reports, "session-secret", dialogue).await?;
    for wrong in [
        &format!("AUTH ops {OLD}"),
        &format!("AUTH {OLD} ops"),
        "HELLO 3 AUTH shop secret",
    ] {
        reports.expect(wrong, "-WRONGPASS").await?;
    }
    run(
        &mut front.connect().await?,
        "",
        "SELECT 1 = +OK; FLUSHDB = +OK",
    )
    .await?;

    fs::write(&file, "[shop]\npasswords = 'a-secret-in-the-wrong-form'")?;
    until_logged(&front, "line 2 is wrong").await?;
    fs::write(&file, users(&[NEW, OLD]))?;
    let mut renewed = log_in(&front, "default", NEW).await?;
    shop.expect("INCR visits", ":1").await?;
    fs::write(&file, users(&[NEW]))?;
    ensure!(shop.receive().await.is_err(), "the connection stays open");
    run(&mut renewed, "", "SELECT 1 = +OK; INCR visits = :2").await?;

    for line in [
        "failed: user ops at 127.",
        "failed: an unknown user",
        "user ops at 127.",
        "flushes database 1",
    ] {
        until_logged(&front, line).await?;
    }
    ensure!(!fs::read_to_string(&front.log)?.contains("secret"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_front_logs_that_its_certificate_is_revoked() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let revoke = format!("cert revoke {}", front.certificate.display());
    cluster.run_line(&revoke).await?.expect(0, &[])?;
    until_logged(&front, "revoked").await?;
    cluster.finish()
}

/// Waits until the front has loaded the password.
async fn log_in(front: &Front, name: &str, password: &str) -> anyhow::Result<Connection> {
    until("the password is accepted", async || {
        let mut connection = Connection::open(front.address).await.ok()?;
        let reply = connection
            .ask(&format!("AUTH {name} {password}"))
            .await
            .ok()?;
        (reply == "+OK").then_some(connection)
    })
    .await
}

async fn until_logged(front: &Front, text: &str) -> anyhow::Result<()> {
    until(text, async || {
        fs::read_to_string(&front.log)
            .ok()?
            .contains(text)
            .then_some(())
    })
    .await
}
