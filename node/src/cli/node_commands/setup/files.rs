//! Writes the files of a new cluster.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use toml::Value;

use super::SetupOptions;
use super::machines::PlannedNode;
use crate::cli::node_commands::url::url_parameters;
use authority::{Authority, CA_CERTIFICATE, Issued, Validity};
use store::{FileAccess, replace_file};
use views::clock;

/// The files of a cluster, while they are being written.
pub(super) struct ClusterFiles<'a> {
    pub(super) options: &'a SetupOptions,
    pub(super) nodes: &'a [PlannedNode],
    /// The options that name the strong keys of the Redis front, each after a space.
    pub(super) strong: &'a str,
    /// Where they are written.
    pub(super) staging: &'a Path,
    /// The absolute path that they will have.
    pub(super) directory: &'a Path,
}

impl ClusterFiles<'_> {
    /// Writes all files.
    pub(super) fn write(&self) -> anyhow::Result<()> {
        let now = clock::wall();
        let validity = Validity::days(now, self.options.days);
        let authority = Authority::create(Validity::days(now, self.options.days.max(CA_DAYS)))?;
        let certs = self.staging.join(CERTS);
        authority.save(&certs)?;
        for node in self.nodes {
            let issued = authority.issue_node(validity)?;
            issued.save(&certs, &node.name)?;
            let directory = self.staging.join(NODES).join(&node.machine.given);
            copy(&authority, &issued, &directory, "node")?;
            write_public(&directory.join("starling.toml"), &self.node_config(node))?;
        }
        self.write_client(ADMIN, &authority.issue_admin(ADMIN, validity)?)?;
        for name in &self.options.clients {
            self.write_client(name, &authority.issue_client(name, validity)?)?;
        }
        let front = format!(
            "--listen 127.0.0.1:6379 --http 127.0.0.1:7491{}",
            self.strong
        );
        for (command, name, options) in [
            (GATEWAY, GATEWAY, "--listen 127.0.0.1:7490"),
            (REDIS, FRONT, &front),
        ] {
            let issued = authority.issue_client(name, validity)?;
            issued.save(&certs, name)?;
            self.write_server(command, options, &authority, &issued)?;
        }
        write_public(&self.staging.join(PROMETHEUS), &self.prometheus_config())
    }

    fn node_config(&self, node: &PlannedNode) -> String {
        let quoted = |text: &str| Value::from(text);
        format!(
            "# `starling config example` explains these keys and all others.\n\n\
             [node]\nname = {}\nzone = {}\nseeds = {}\n\n\
             [cluster]\nexpect = {}\npartition_bits = {}\nenforce_access = true\n\n\
             [listen]\nquic = \"{}\"\nhttp = \"{}\"\nadvertise = [{}]\n\n\
             [tls]\nca = \"{CA_CERTIFICATE}\"\ncert = \"node.pem\"\nkey = \"node.key\"\n",
            quoted(&node.name),
            quoted(&node.zone),
            Value::from(self.seeds()),
            self.nodes.len(),
            self.options.partition_bits,
            node.machine.listen_address(),
            self.http_address(node),
            quoted(node.machine.address.as_str()),
        )
    }

    /// Writes the certificate of a client, and the line by which a shell connects as that client.
    fn write_client(&self, name: &str, issued: &Issued) -> anyhow::Result<()> {
        issued.save(&self.staging.join(CERTS), name)?;
        let line = format!(
            "export STARLING_URL='starling://{}/?{}'\n",
            self.seeds().join(","),
            url_parameters(&self.directory.join(CERTS), name)
        );
        write_public(&self.staging.join(format!("{name}.env")), &line)
    }

    /// Writes the directory of `starling gateway` or `starling redis`.
    fn write_server(
        &self,
        command: &str,
        options: &str,
        authority: &Authority,
        issued: &Issued,
    ) -> anyhow::Result<()> {
        let directory = self.staging.join(command);
        copy(authority, issued, &directory, "client")?;
        let token = format!("{:016x}{:016x}\n", getrandom::u64()?, getrandom::u64()?);
        replace_file(
            &directory.join("token"),
            token.as_bytes(),
            FileAccess::Owner,
        )?;
        let installed = format!("/etc/starling-{command}");
        let environment = format!(
            "STARLING_URL=starling://{}\n\
             STARLING_CA={installed}/{CA_CERTIFICATE}\n\
             STARLING_CERT={installed}/client.pem\n\
             STARLING_KEY={installed}/client.key\n\
             STARLING_TOKEN_FILE={installed}/token\n\
             # See `starling {command} --help`.\n\
             OPTIONS=\"{options}\"\n",
            self.seeds().join(",")
        );
        write_public(&directory.join("environment"), &environment)
    }

    /// Nodes on one machine get consecutive ports.
    fn http_address(&self, node: &PlannedNode) -> SocketAddr {
        let is_local = |node: &PlannedNode| node.machine.listen_address().ip().is_loopback();
        let earlier = self
            .nodes
            .iter()
            .take_while(|other| other.name != node.name);
        let neighbours = earlier.filter(|other| {
            other.machine.without_port() == node.machine.without_port()
                || (is_local(node) && is_local(other))
        });
        let port = neighbours.fold(self.options.http.port(), |port, _| {
            port.saturating_add(u16::from(port != 0))
        });
        SocketAddr::new(self.options.http.ip(), port)
    }

    fn prometheus_config(&self) -> String {
        let target = |node: &PlannedNode| {
            format!(
                "\"{}:{}\"",
                node.machine.without_port(),
                self.http_address(node).port()
            )
        };
        let targets: Vec<String> = self.nodes.iter().map(target).collect();
        format!(
            "rule_files: [alerts.yaml]\nscrape_configs:\n  - job_name: starling\n    \
             static_configs:\n      - targets: [{}]\n",
            targets.join(", ")
        )
    }

    fn seeds(&self) -> Vec<&str> {
        let addresses = self.nodes.iter().map(|node| node.machine.address.as_str());
        addresses.collect()
    }
}

/// Writes what one machine needs: the authority's certificate, and its own certificate and key.
fn copy(
    authority: &Authority,
    issued: &Issued,
    directory: &Path,
    name: &str,
) -> anyhow::Result<()> {
    fs::create_dir_all(directory)?;
    issued.save(directory, name)?;
    write_public(&directory.join(CA_CERTIFICATE), authority.certificate())
}

fn write_public(path: &Path, text: &str) -> anyhow::Result<()> {
    Ok(replace_file(path, text.as_bytes(), FileAccess::Everyone)?)
}

pub(super) const CERTS: &str = "certs";
pub(super) const NODES: &str = "nodes";
pub(super) const ADMIN: &str = "admin";
pub(super) const GATEWAY: &str = "gateway";
pub(super) const REDIS: &str = "redis";
/// The name of its certificate. A program or a machine may well be named `redis`.
pub(super) const FRONT: &str = "redis-front";
pub(super) const PROMETHEUS: &str = "prometheus.yml";
const CA_DAYS: u32 = 3650;
