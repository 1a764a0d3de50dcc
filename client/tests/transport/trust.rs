//! Open connections end when their certificates expire or are no longer trusted.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, Issuer, KeyPair, SanType,
};

use crate::transport::support::{
    CLUSTER, LONG, NODE, client_config, eventually, loopback, patiently, serve,
};
use starling::transport::{
    AcceptConfig, Alpn, ChainPart, ClientAuth, Connection, Connector, Endpoint, EndpointConfig,
    Identity, Limits, Principal, Role, SERVER_NAME, TrustRoots,
};

type Signer = CertifiedIssuer<'static, KeyPair>;

#[tokio::test]
async fn removing_an_authority_closes_the_incoming_connections_that_it_has_signed() {
    let old = root("old", YEAR);
    let new = root("new", YEAR);
    let mut config = node(identity(Role::Node(NODE), YEAR, &new, &[]), &[&old, &new]);
    let server = echo(&config);
    let mut open = Vec::new();
    for (role, alpn) in [(shop(), Alpn::Client), (other_node(), Alpn::Peer)] {
        for signer in [&old, &new] {
            let own = identity(role.clone(), YEAR, signer, &[]);
            open.push(dial(own, &new, &server, alpn).await.expect("admitted"));
        }
    }
    config.roots = roots(&[&new]);
    server.renew(&config).expect("the same node");
    for pair in open.chunks(2) {
        let reason = patiently(pair[0].1.closed()).await.to_string();
        assert!(reason.contains("no authority that this node"), "{reason}");
        let reply = pair[1].1.call(Bytes::from_static(b"hello"), LONG).await;
        assert_eq!(reply, Ok(Bytes::from_static(b"hello")));
    }
}

#[tokio::test]
async fn removing_an_authority_closes_the_outgoing_connections_of_every_socket() {
    let old = root("old", YEAR);
    let new = root("new", YEAR);
    let peer = echo(&node(
        identity(other_node(), YEAR, &old, &[]),
        &[&old, &new],
    ));
    let address = peer.local_addr().expect("bound").to_string();
    let mut config = node(identity(Role::Node(NODE), YEAR, &new, &[]), &[&old, &new]);
    let ours = echo(&config);
    let connectors = [
        Connector::beside(&ours),
        Connector::of_endpoint(Arc::clone(&ours)),
    ];
    let mut open = Vec::new();
    for connector in &connectors {
        let connecting = connector.connect(&address, Alpn::Peer, None);
        open.push(connecting.await.expect("admitted"));
    }
    // The connections follow every change, not only the first one.
    ours.renew(&config).expect("the same node");
    config.roots = roots(&[&new]);
    ours.renew(&config).expect("the same node");
    for connection in open {
        let reason = patiently(connection.closed()).await.to_string();
        assert!(reason.contains("no longer accepted"), "{reason}");
    }
}

#[tokio::test]
async fn a_connection_ends_when_any_certificate_of_either_side_expires() {
    let authority = root("root", YEAR);
    let expires = async |is_node: bool, is_intermediate: bool| {
        // On a slow machine the certificate may expire before the handshake.
        for seconds in [2, 10] {
            let issue = |role, is_short: bool| {
                let life = |is_this: bool| if is_short && is_this { seconds } else { YEAR };
                let key = KeyPair::generate().expect("a key");
                let issuing = intermediate(life(is_intermediate), key, &authority);
                identity(role, life(!is_intermediate), &issuing, &[&issuing])
            };
            let server = echo(&node(issue(Role::Node(NODE), is_node), &[&authority]));
            let own = issue(shop(), !is_node);
            if let Some((_socket, open)) = dial(own, &authority, &server, Alpn::Client).await {
                let reason = patiently(open.closed()).await.to_string();
                assert!(reason.contains("was valid until"), "{reason}");
                assert_eq!(reason.contains("intermediate"), is_intermediate, "{reason}");
                assert_eq!(reason.contains("of node/"), is_node, "{reason}");
                return;
            }
        }
        panic!("no connection was established");
    };
    tokio::join!(
        expires(false, false),
        expires(false, true),
        expires(true, false),
        expires(true, true)
    );
}

#[test]
fn only_the_certificates_that_a_chain_needs_are_reported() {
    let authority = root("root", 3 * DAY);
    let unrelated = root("unrelated", DAY);
    let key = KeyPair::generate().expect("a key");
    let same_key = KeyPair::from_pem(&key.serialize_pem()).expect("our own PEM");
    let earlier = intermediate(DAY, key, &authority);
    let later = intermediate(2 * DAY, same_key, &authority);
    let own = identity(shop(), YEAR, &later, &[&earlier, &later]);
    let expiries = own.expiries(&roots(&[&unrelated, &authority]));
    let parts: Vec<&ChainPart> = expiries.iter().map(|end| &end.certificate).collect();
    let expected = [
        &ChainPart::Intermediate("CN=issuing".to_owned()),
        &ChainPart::Authority("CN=root".to_owned()),
        &ChainPart::Leaf(shop()),
    ];
    assert_eq!(parts, expected);
    assert!(expiries[0].at > now() + Duration::from_secs(DAY));
}

#[tokio::test]
async fn a_node_lists_the_certificate_of_a_client_while_it_is_connected() {
    let authority = root("root", YEAR);
    let own = identity(Role::Node(NODE), YEAR, &authority, &[]);
    let server = echo(&node(own, &[&authority]));
    let own = identity(shop(), DAY, &authority, &[]);
    let open = dial(own, &authority, &server, Alpn::Client).await;
    let listed = server.client_expiries();
    assert_eq!(listed.earliest(1)[0].certificate, ChainPart::Leaf(shop()));
    drop(open);
    eventually(|| listed.earliest(1).is_empty()).await;
}

fn shop() -> Role {
    Role::Client("shop".to_owned())
}

fn other_node() -> Role {
    Role::Node(ring::NodeId(0xb))
}

fn now() -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.expect("a clock after 1970")
}

/// Returns the parameters of a certificate that expires in so many seconds.
fn params(name: &str, seconds: u64, is_ca: IsCa) -> CertificateParams {
    let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).expect("a DNS name");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + now() + Duration::from_secs(seconds);
    params.is_ca = is_ca;
    params
}

fn root(name: &str, seconds: u64) -> Signer {
    let key = KeyPair::generate().expect("a key");
    CertifiedIssuer::self_signed(params(name, seconds, SIGNS), key).expect("a certificate")
}

fn intermediate(seconds: u64, key: KeyPair, root: &Issuer<'_, KeyPair>) -> Signer {
    let params = params("issuing", seconds, SIGNS);
    CertifiedIssuer::signed_by(params, key, root).expect("a certificate")
}

fn identity(role: Role, seconds: u64, signer: &Signer, chain: &[&Signer]) -> Identity {
    let cluster = CLUSTER;
    let uri = Principal { cluster, role }.to_string();
    let mut params = params("leaf", seconds, IsCa::NoCa);
    let uri = uri.as_str().try_into().expect("an ASCII URI");
    params.subject_alt_names.push(SanType::URI(uri));
    let key = KeyPair::generate().expect("a key");
    let own = params.signed_by(&key, signer).expect("a certificate");
    let text = own.pem() + &pem(chain);
    Identity::from_pem(text.as_bytes(), key.serialize_pem().as_bytes()).expect("our own PEM")
}

fn pem(signers: &[&Signer]) -> String {
    signers.iter().map(|signer| signer.pem()).collect()
}

fn roots(signers: &[&Signer]) -> TrustRoots {
    TrustRoots::from_pem(pem(signers).as_bytes()).expect("our own PEM")
}

fn node(own: Identity, trusted: &[&Signer]) -> EndpointConfig {
    EndpointConfig {
        accept: Some(AcceptConfig::default()),
        ..client_config(Some(own), roots(trusted), Limits::default())
    }
}

fn echo(config: &EndpointConfig) -> Arc<Endpoint> {
    let (endpoint, _) = serve(config.clone(), ClientAuth::Required, |incoming| {
        incoming.reply.send(incoming.body);
    });
    endpoint
}

async fn dial(
    own: Identity,
    trusted: &Signer,
    server: &Endpoint,
    alpn: Alpn,
) -> Option<(Endpoint, Connection)> {
    let config = client_config(Some(own), roots(&[trusted]), Limits::default());
    let socket = Endpoint::bind(loopback(), config).expect("a free port");
    let address = server.local_addr().expect("bound");
    let connection = socket.connect(address, alpn, None).await.ok()?;
    Some((socket, connection))
}

const SIGNS: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);
const DAY: u64 = 24 * 3_600;
const YEAR: u64 = 365 * DAY;
