//! The certificates of the simulated nodes. They are issued once for all runs.

use std::sync::LazyLock;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};

use ring::{ClusterId, NodeId};
use transport::{Identity, Principal, Role, SERVER_NAME, TrustRoots};

/// What a node needs to connect to the others.
pub(super) struct NodeCertificate {
    pub(super) identity: Identity,
    pub(super) roots: TrustRoots,
}

pub(super) fn certificate_of(node: usize) -> &'static NodeCertificate {
    static CERTIFICATES: LazyLock<Vec<NodeCertificate>> = LazyLock::new(|| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let authority = CertifiedIssuer::self_signed(params, new_key()).expect("an authority");
        (0..MAX_NODES).map(|node| issue(&authority, node)).collect()
    });
    &CERTIFICATES[node]
}

/// Returns the node id in the certificate of a node.
pub(super) fn id_of(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

pub(super) fn number_of(id: NodeId) -> usize {
    id.0 as usize - 1
}

fn issue(authority: &CertifiedIssuer<'_, KeyPair>, node: usize) -> NodeCertificate {
    let principal = Principal {
        cluster: ClusterId(1),
        role: Role::Node(id_of(node)),
    };
    let mut params = CertificateParams::new([SERVER_NAME.to_owned()]).expect("a valid name");
    params.distinguished_name.push(DnType::CommonName, "node");
    let uri = principal.to_string().try_into().expect("a valid URI");
    params.subject_alt_names.push(SanType::URI(uri));
    let key = new_key();
    let chain = params.signed_by(&key, authority).expect("a certificate");
    let identity = Identity::from_pem(chain.pem().as_bytes(), key.serialize_pem().as_bytes());
    NodeCertificate {
        identity: identity.expect("its own PEM"),
        roots: TrustRoots::from_pem(authority.pem().as_bytes()).expect("its own PEM"),
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("a key")
}

/// The largest number of nodes in a plan.
const MAX_NODES: usize = 7;
