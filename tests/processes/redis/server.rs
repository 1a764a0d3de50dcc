//! A real Valkey or Redis, with a password, on a plain port and a TLS port.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use tokio::process::{Child, Command};

use super::{Connection, TOKEN};
use starling_tests::cluster::{Port, outside_program, until};

pub(super) const VALKEY: &str = "valkey-server";
pub(super) const REDIS: &str = "real-redis-server";

pub(super) struct Server {
    pub(super) plain: Port,
    pub(super) tls: Port,
    command: Command,
    process: Child,
}

impl Server {
    /// Writes the files `password` and `redis.pem`. Returns `None` if the program is missing.
    pub(super) async fn start(
        name: &str,
        directory: &Path,
        options: &str,
    ) -> anyhow::Result<Option<Self>> {
        let Some(program) = outside_program(name)? else {
            return Ok(None);
        };
        let (plain, tls) = (Port::reserve()?, Port::reserve()?);
        // A replica shares the certificate of its primary.
        if !directory.join("redis.pem").exists() {
            let certified = rcgen::generate_simple_self_signed([tls.address().ip().to_string()])?;
            fs::write(
                directory.join("redis.key"),
                certified.signing_key.serialize_pem(),
            )?;
            fs::write(directory.join("redis.pem"), certified.cert.pem())?;
        }
        fs::write(directory.join("password"), format!("{TOKEN}\n"))?;
        let options = format!(
            "--bind {} --port {} --tls-port {} --tls-cert-file redis.pem --tls-key-file redis.key \
             --tls-auth-clients no --requirepass {TOKEN} {options}",
            plain.address().ip(),
            plain.address().port(),
            tls.address().port()
        );
        let mut command = Command::new(program);
        let process = command
            .args(["--save", ""])
            .args(options.split_whitespace())
            .current_dir(directory)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let server = Self {
            plain,
            tls,
            command,
            process,
        };
        server.until_listening().await?;
        Ok(Some(server))
    }

    /// Starts a replica of this server, and waits until it receives changes.
    pub(super) async fn replica(&self, name: &str, directory: &Path) -> anyhow::Result<Self> {
        let hurry = "CONFIG SET repl-diskless-sync no repl-ping-replica-period 1";
        self.connect().await?.expect(hurry, "+OK").await?;
        let (ip, port) = (self.plain.address().ip(), self.plain.address().port());
        let options = format!("--replicaof {ip} {port} --masterauth {TOKEN} --dbfilename copy.rdb");
        let replica = Self::start(name, directory, &options)
            .await?
            .context("the program is missing")?;
        until("the replica is linked", async || {
            let info = replica
                .connect()
                .await
                .ok()?
                .ask("INFO replication")
                .await
                .ok()?;
            info.contains("master_link_status:up").then_some(())
        })
        .await?;
        Ok(replica)
    }

    /// It keeps only what `SAVE` has written.
    pub(super) async fn restart(&mut self) -> anyhow::Result<()> {
        self.process.kill().await?;
        self.process = self.command.spawn()?;
        self.until_listening().await
    }

    async fn until_listening(&self) -> anyhow::Result<()> {
        let ping = async || {
            self.connect()
                .await
                .ok()?
                .expect("PING", "+PONG")
                .await
                .ok()
        };
        until("the server listens", ping).await
    }

    pub(super) async fn connect(&self) -> anyhow::Result<Connection> {
        Connection::with_token(self.plain.address()).await
    }

    /// Returns the value of `--from` or `--to`, and the options for the login.
    pub(super) fn options(&self) -> String {
        format!(
            "rediss://{} --password-file password --redis-ca redis.pem",
            self.tls.address()
        )
    }
}
