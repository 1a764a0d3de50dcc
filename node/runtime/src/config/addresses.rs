//! Addresses in the configuration, in the forms that people write.

use std::net::SocketAddr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use ring::{Address, with_default_port};

/// Parses an address to listen on: `IP:PORT`, `localhost:PORT`, or `:PORT` for all interfaces.
///
/// # Errors
/// If the text has none of these forms.
pub fn parse_listen_address(text: &str) -> Result<SocketAddr, String> {
    let numeric = match text.split_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        Some((name, port)) if name.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    };
    numeric.parse().map_err(|_invalid| {
        format!(
            "`{text}` is not an address to listen on: write IP:PORT, localhost:PORT, or :PORT for \
             all interfaces"
        )
    })
}

pub(super) fn listen<'de, D: Deserializer<'de>>(source: D) -> Result<SocketAddr, D::Error> {
    parse_listen_address(&String::deserialize(source)?).map_err(D::Error::custom)
}

/// Parses seeds. A seed without a port has the default port.
pub(super) fn seeds<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<Address>, D::Error> {
    // An error quotes the seed as it was written.
    let parse =
        |seed: String| Address::new(with_default_port(&seed)).or_else(|_| Address::new(seed));
    let seeds = Vec::<String>::deserialize(source)?.into_iter().map(parse);
    seeds.collect::<Result<_, _>>().map_err(D::Error::custom)
}
