//! Certificates and configurations of nodes, and waiting for a condition.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use tempfile::TempDir;

use crate::clock::Clock;
use crate::config::{Config, EngineKind};
use ring::{ClusterId, MemberName, NodeId, Zone};
use transport::{Principal, Role, SERVER_NAME};

pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);

/// An authority, and a directory for the files of all nodes.
pub(super) struct World {
    pub(super) directory: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl World {
    pub(super) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("no names to be wrong");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key"));
        let issuer = issuer.expect("a sound certificate");
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join("ca.pem"), issuer.pem()).expect("a file");
        Self { directory, issuer }
    }

    /// Writes a certificate and its key as `NAME.pem` and `NAME.key`.
    pub(super) fn certify(&self, name: &str, role: Role) {
        let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).expect("a name");
        let uri = Principal {
            cluster: CLUSTER,
            role,
        }
        .to_string();
        params
            .subject_alt_names
            .push(SanType::URI(uri.try_into().expect("an ASCII URI")));
        let key = KeyPair::generate().expect("a key");
        let certificate = params
            .signed_by(&key, &self.issuer)
            .expect("a sound certificate");
        fs::write(self.path(name, "pem"), certificate.pem()).expect("a file");
        fs::write(self.path(name, "key"), key.serialize_pem()).expect("a file");
    }

    /// Returns the configuration of node `number`, with a new certificate.
    pub(super) fn config(&self, number: u64) -> Config {
        let name = format!("node-{number}");
        self.certify(&name, Role::Node(NodeId(number)));
        let mut config = Config::default();
        config.node.name = MemberName::new(name.clone()).expect("a name");
        config.node.zone = Zone::new(format!("zone-{number}")).expect("a zone");
        config.node.data_dir = self.directory.path().join(&name);
        config.node.shards = crate::config::ShardCount::ONE;
        config.listen.quic = loopback();
        config.listen.http = loopback();
        config.tls.ca = self.directory.path().join("ca.pem");
        config.tls.cert = self.path(&name, "pem");
        config.tls.key = self.path(&name, "key");
        config.storage.engine = EngineKind::Memory;
        config
    }

    fn path(&self, name: &str, extension: &str) -> std::path::PathBuf {
        self.directory.path().join(format!("{name}.{extension}"))
    }
}

pub(super) fn loopback() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
}

/// Waits until a condition holds, for at most twenty seconds.
pub(super) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let clock = Clock::start();
    while !holds() {
        let waited = clock.time().since_start();
        assert!(
            waited < Duration::from_secs(20),
            "waited in vain until {what}"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}
