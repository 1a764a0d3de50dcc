//! `starling cert revoke`: revokes the key of a certificate.

use std::path::PathBuf;

use clap::Args;

use crate::confirmation::{confirmed_by_all, report_change};
use crate::exit::Exit;
use crate::output::Output;
use starling::Client;
use starling::transport::{Pem, certified_key};

/// Which key to revoke.
#[derive(Debug, Clone, Args)]
pub struct RevokeOptions {
    /// The certificate, in PEM. Its private key is not needed.
    file: PathBuf,
    /// Revoke the key even if a node uses it, or does not answer. That node is cut off until it has
    /// a new key.
    #[arg(long)]
    accept_outage: bool,
}

impl RevokeOptions {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let pem = Pem::File(self.file);
        let revoke = || match self.accept_outage {
            true => client.revoke_key_accepting_outage(&pem),
            false => client.revoke_key(&pem),
        };
        let done = confirmed_by_all(revoke).await?;
        let key = certified_key(&pem)?;
        let when = if done.is_new {
            "is revoked now"
        } else {
            "was revoked already"
        };
        let what = format!("the key of {} {when}: sha256:{}", key.holder, key.id);
        report_change(client, &done, &what, output)?;
        if done.unconfirmed.is_empty() {
            return Ok(Exit::Done);
        }
        output.note(
            "the key may still work there: repeat this command when they can be reached, or stop \
             them",
        );
        Ok(Exit::Unavailable)
    }
}
