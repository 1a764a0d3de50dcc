//! Lets peers notice the restart of a node at once, by stateless resets (RFC 9000, section 10.3).
//!
//! ```text
//!   peer                              node
//!    |<--- connection id, token -------|   when the connection opens
//!    |                                 x   the process is killed, and another one starts
//!    |---- packet for connection id -->|   which does not know the connection
//!    |<--- token ----------------------|   and computes the same token
//! ```
//!
//! The token is an HMAC of the connection id. So all processes of a node need the same key, and
//! nobody else may know it: with the key, anyone could end the connections of the node. It is
//! derived from the private key of the node's certificate. After a change of the private key, peers
//! notice the restart by a timeout.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::{hkdf, hmac};
use quinn_proto::RandomConnectionIdGenerator;

use super::error::TransportError;
use super::identity::Identity;
use super::tls::setup;

/// Makes an endpoint reset the connections of earlier processes with the same identity.
pub(super) fn reset_earlier_connections(
    settings: &mut quinn::EndpointConfig,
    identity: &Identity,
) -> Result<(), TransportError> {
    settings
        .reset_key(Arc::new(reset_key(identity)?))
        // The default ids have only 24 random bits. They would repeat, and with them the tokens,
        // which earlier peers know. They also carry a mark by which a process ignores the ids of
        // earlier ones.
        .cid_generator(|| Box::new(RandomConnectionIdGenerator::default()))
        .min_reset_interval(RESET_INTERVAL);
    Ok(())
}

/// Derives the key from the private key. The name of the node is part of the derivation, so that
/// nodes have different keys even if their certificates share a private key.
fn reset_key(identity: &Identity) -> Result<hmac::Key, TransportError> {
    let private_key = identity.key();
    let name = identity.principal().to_string();
    let name = [name.as_bytes()];
    let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, PURPOSE).extract(private_key.secret_der());
    let key = secret.expand(&name, hmac::HMAC_SHA256);
    Ok(key.map_err(setup)?.into())
}

/// Separates this key from others that may be derived from the same private key.
const PURPOSE: &[u8] = b"starling stateless reset";
/// The shortest time between two resets, which limits what a flood of invalid packets costs. After
/// a restart, a thousand connections are reset within about a second.
const RESET_INTERVAL: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, SanType};

    use super::{Identity, hmac, reset_key};

    fn identity(node: u64, key: &KeyPair) -> Identity {
        let uri = format!("starling://{:032x}/node/{node:016x}", 0xc1);
        let mut params = CertificateParams::new(Vec::new()).expect("no names to be wrong");
        let uri = uri.as_str().try_into().expect("an ASCII URI");
        params.subject_alt_names.push(SanType::URI(uri));
        let certificate = params.self_signed(key).expect("a sound certificate");
        let key = key.serialize_pem();
        Identity::from_pem(certificate.pem().as_bytes(), key.as_bytes()).expect("our own PEM")
    }

    fn token(identity: &Identity) -> Vec<u8> {
        let key = reset_key(identity).expect("a key");
        hmac::sign(&key, b"a connection id").as_ref().to_vec()
    }

    #[test]
    fn a_node_keeps_its_reset_key_when_its_certificate_is_renewed() {
        let key = KeyPair::generate().expect("a key");
        assert_eq!(token(&identity(1, &key)), token(&identity(1, &key)));
    }

    #[test]
    fn nodes_have_different_reset_keys() {
        let keys = [(); 2].map(|()| KeyPair::generate().expect("a key"));
        let first = token(&identity(1, &keys[0]));
        assert_ne!(first, token(&identity(1, &keys[1])), "another private key");
        assert_ne!(first, token(&identity(2, &keys[0])), "another node");
    }
}
