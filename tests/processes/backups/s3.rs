//! A real S3 server on loopback: MinIO, which `deploy/setup.sh tests` installs.

use std::fs;
use std::process::Stdio;

use tempfile::TempDir;
use tokio::process::{Child, Command};

use starling_tests::cluster::{Port, fetch, outside_program, until};

pub(super) const ACCESS_KEY: &str = "key-of-the-tests";
pub(super) const SECRET_KEY: &str = "secret-of-the-tests";

pub(super) struct S3 {
    _process: Child,
    port: Port,
    directory: TempDir,
}

impl S3 {
    /// `None` if the server is not installed.
    pub(super) async fn start() -> anyhow::Result<Option<Self>> {
        let Some(minio) = outside_program("minio")? else {
            return Ok(None);
        };
        let directory = tempfile::tempdir()?;
        let port = Port::reserve()?;
        fs::create_dir_all(directory.path().join("data/backups"))?;
        let process = Command::new(minio)
            .args([
                "server",
                "data",
                "--certs-dir",
                "certs",
                "--address",
                &port.address().to_string(),
            ])
            .envs([
                ("MINIO_ROOT_USER", ACCESS_KEY),
                ("MINIO_ROOT_PASSWORD", SECRET_KEY),
            ])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
            .current_dir(&directory)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        until("MinIO is ready", async || {
            fetch(port.address(), "/minio/health/cluster")
                .await
                .ok()
                .filter(|(status, _)| *status == 200)
        })
        .await?;
        Ok(Some(Self {
            _process: process,
            port,
            directory,
        }))
    }

    /// Returns the arguments that name a repository in it, with this secret.
    pub(super) fn repository(&self, secret: &str) -> anyhow::Result<String> {
        let file = self
            .directory
            .path()
            .join(format!("credentials-{}", secret.len()));
        let endpoint = self.port.address();
        fs::write(
            &file,
            format!(
                "AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={secret}\n\
                 AWS_ENDPOINT_URL=http://{endpoint}\n"
            ),
        )?;
        Ok(format!(
            "s3://backups/shop --credentials {}",
            file.display()
        ))
    }
}
