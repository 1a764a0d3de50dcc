//! `starling cert`: a certificate authority for development and small installations.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Subcommand;
use serde_json::json;

use crate::cli::with_client;
use authority::{Authority, AuthorityError, CA_CERTIFICATE, CertificateFiles, Issued, Validity};
use client_commands::access::RevokeOptions;
use client_commands::connect::GlobalOptions;
use client_commands::exit::Exit;
use client_commands::output::Output;
use client_commands::text::date;
use ring::NodeId;
use starling::transport::{IdentityError, Pem, Principal, certified_key};
use views::clock;

/// Create, show and revoke certificates.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum CertCommand {
    /// Create a certificate authority, which also defines the id of a new cluster.
    Ca {
        #[command(flatten)]
        certs: CertificateDirectory,
        /// Replace the key of the authority, and keep the cluster's id. ca.pem then contains the
        /// old certificate, too: copy it to all nodes and clients before you renew theirs. This
        /// also works if ca.key is lost.
        #[arg(long)]
        renew: bool,
        /// How long the certificate is valid: a number of days, or a period such as 90d or 1y.
        #[arg(long, default_value_t = 3650, value_parser = parse_days)]
        days: u32,
    },
    /// Create a certificate for each of these nodes, each with a new random node id.
    Node {
        /// The nodes' names. The certificates are written to NAME.pem, their keys to NAME.key.
        #[arg(required = true)]
        names: Vec<String>,
        /// Replace the certificates of existing nodes. They keep their ids and keys.
        #[arg(long)]
        renew: bool,
        /// Create a certificate for the existing node with this id, if its files were lost.
        #[arg(long, value_name = "HEX", conflicts_with = "renew")]
        id: Option<NodeId>,
        #[command(flatten)]
        certs: CertificateDirectory,
        /// How long the certificate is valid: a number of days, or a period such as 90d or 1y.
        #[arg(long, default_value_t = 825, value_parser = parse_days)]
        days: u32,
    },
    /// Create certificates for programs, or with --admin for people and operations tools.
    Client {
        /// The name of each client in the cluster. The files are NAME.pem and NAME.key.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Create an admin's certificate. The access rules allow it everything.
        #[arg(long)]
        admin: bool,
        /// Replace the certificate of an existing client or admin. Its key is kept; without
        /// NAME.key it gets a new one.
        #[arg(long, conflicts_with = "admin")]
        renew: bool,
        #[command(flatten)]
        certs: CertificateDirectory,
        /// How long the certificate is valid: a number of days, or a period such as 90d or 1y.
        #[arg(long, default_value_t = 825, value_parser = parse_days)]
        days: u32,
    },
    /// Show the cluster and the role that a certificate names, its expiry, and the id of its key.
    Show {
        /// The certificate, in PEM.
        file: PathBuf,
    },
    /// Revoke the key of a certificate for good, and close its connections.
    ///
    /// This needs an admin, and works whether the access rules are enforced or not. It covers every
    /// certificate with this key. A certificate with the same name and a new key keeps the name's
    /// rights.
    ///
    /// Exit code 3 if some nodes have not confirmed it. The key is then revoked at the other nodes,
    /// which tell the missing nodes as soon as they can.
    ///
    /// You cannot revoke the certificate that you run the command with, or that of the authority.
    Revoke(RevokeOptions),
}

/// The directory of a certificate authority.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CertificateDirectory {
    /// Directory of the authority and of the certificates that it issues. No key in it is
    /// overwritten, because a lost key cannot be recovered.
    #[arg(short, long, default_value = "certs", value_name = "DIR")]
    directory: PathBuf,
}

impl CertCommand {
    pub(crate) fn run(self, global: &GlobalOptions, output: Output) -> anyhow::Result<Exit> {
        let now = clock::wall();
        match self {
            Self::Ca { certs, renew, days } => {
                let validity = Validity::days(now, days);
                let files = if renew {
                    Authority::renew_in(&certs.directory, validity)?
                } else {
                    Authority::create(validity)?.save(&certs.directory)?
                };
                let principal = principal_of(&certs.directory.join(CA_CERTIFICATE))?;
                print_issued(&principal, &files, output)?;
            }
            Self::Node {
                names,
                renew,
                id,
                certs,
                days,
            } => {
                ensure!(id.is_none() || names.len() == 1, ONE_ID);
                let validity = Validity::days(now, days);
                for name in names {
                    let issued = certs.issue(&name, renew, validity, |authority| match id {
                        Some(id) => authority.issue_for(id, validity),
                        None => authority.issue_node(validity),
                    })?;
                    print_issued(&issued.0.principal, &issued.1, output)?;
                }
            }
            Self::Client {
                names,
                admin,
                renew,
                certs,
                days,
            } => {
                let validity = Validity::days(now, days);
                let has_key = |name: &String| certs.directory.join(format!("{name}.key")).exists();
                let keeps_key = renew && names.iter().any(has_key);
                for name in names {
                    let issued = certs.issue(&name, renew, validity, |authority| {
                        if admin {
                            authority.issue_admin(&name, validity)
                        } else {
                            authority.issue_client(&name, validity)
                        }
                    })?;
                    print_issued(&issued.0.principal, &issued.1, output)?;
                }
                if keeps_key {
                    output.note(KEY_KEPT);
                }
            }
            Self::Show { file } => show(&file, output)?,
            Self::Revoke(options) => {
                return with_client(global, async |client| options.run(&client, output).await);
            }
        }
        Ok(Exit::Done)
    }
}

impl CertificateDirectory {
    /// Creates a certificate and its files, or renews the certificate of that name.
    fn issue(
        &self,
        name: &str,
        renew: bool,
        validity: Validity,
        create: impl FnOnce(&Authority) -> Result<Issued, AuthorityError>,
    ) -> Result<(Issued, CertificateFiles), AuthorityError> {
        let authority = Authority::load(&self.directory)?;
        if renew {
            return authority.renew_certificate(&self.directory, name, validity);
        }
        let issued = create(&authority)?;
        let files = issued.save(&self.directory, name)?;
        Ok((issued, files))
    }
}

/// Parses a number of days, weeks or years. A year has 365 days.
pub(super) fn parse_days(text: &str) -> Result<u32, String> {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let days_each = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "d" | "day" | "days" => Some(1),
        "w" | "week" | "weeks" => Some(7),
        "y" | "year" | "years" => Some(365),
        _ => None,
    };
    let number = text
        .strip_suffix(unit)
        .and_then(|number| number.parse::<u32>().ok());
    let days = number
        .zip(days_each)
        .and_then(|(number, each)| number.checked_mul(each));
    days.ok_or_else(|| "expected a number of days, or a period such as 90d, 12w or 1y".to_owned())
}

/// Reads the identity from a certificate in a PEM file. The private key is not needed.
pub(crate) fn principal_of(file: &Path) -> anyhow::Result<Principal> {
    let certificates = Pem::File(file.to_owned()).certificates()?;
    let own = certificates.first().ok_or(IdentityError::NoCertificate)?;
    Ok(Principal::from_certificate(own)?)
}

/// Returns the date of expiry of the first certificate in a PEM file.
fn expiry_of(file: &Path) -> anyhow::Result<String> {
    Ok(date(authority::valid_until(&Pem::File(file.to_owned()))?))
}

fn show(file: &Path, output: Output) -> anyhow::Result<()> {
    let principal = principal_of(file)?;
    let expiry = expiry_of(file)?;
    // The key of an authority cannot be revoked, so it needs no id.
    let key = certified_key(&Pem::File(file.to_owned()))
        .ok()
        .map(|key| key.id);
    if output.is_json() {
        let mut value = principal_json(&principal, &expiry);
        value["key"] = json!(key.map(|key| key.to_string()));
        return Ok(output.json(&value)?);
    }
    output.line(format_args!("cluster {}", principal.cluster))?;
    output.line(&principal.role)?;
    output.line(format_args!("valid until {expiry}"))?;
    Ok(key.map_or(Ok(()), |key| output.line(format_args!("key sha256:{key}")))?)
}

fn print_issued(
    principal: &Principal,
    files: &CertificateFiles,
    output: Output,
) -> anyhow::Result<()> {
    let certificate = files.certificate.display();
    let key = files.private_key.display();
    let expiry = expiry_of(&files.certificate)?;
    if output.is_json() {
        let mut value = principal_json(principal, &expiry);
        value["certificate"] = json!(certificate.to_string());
        value["private_key"] = json!(key.to_string());
        output.json(&value)?;
    } else {
        let role = &principal.role;
        output.line(format_args!(
            "{role}   {certificate}   {key}   valid until {expiry}"
        ))?;
    }
    Ok(())
}

fn principal_json(principal: &Principal, expiry: &str) -> serde_json::Value {
    json!({
        "v": 1,
        "cluster": principal.cluster.to_string(),
        "role": principal.role.to_string(),
        "valid_until": expiry,
    })
}

const KEY_KEPT: &str = "note: the key is the same as before, so revoking the earlier certificate \
                        revokes this one too; for a new key, delete the key's file and renew again";
const ONE_ID: &str = "--id applies to one node, but several names were given; nothing was created: \
                      run the command once for each node";

#[cfg(test)]
mod tests {
    use super::parse_days;

    #[test]
    fn a_period_is_a_number_of_days_weeks_or_years() {
        for (text, days) in [
            ("825", 825),
            ("90d", 90),
            ("2w", 14),
            ("1y", 365),
            ("2 Years", 730),
        ] {
            assert_eq!(parse_days(text), Ok(days), "{text}");
        }
        for text in ["", "y", "6m", "1.5y", "-1", "99999999y"] {
            assert!(parse_days(text).is_err(), "{text}");
        }
    }
}
