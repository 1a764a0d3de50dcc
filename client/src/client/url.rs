//! Connection URLs.
//!
//! ```text
//!   starling://host:port,host:port/?ca=FILE&cert=FILE&key=FILE&timeout=800ms&app=NAME
//!       &region=REGION&zone=ZONE&failover=true
//! ```
//!
//! White space around the URL is ignored, because a URL from a file usually ends with a line break.

use std::time::Duration;

use super::builder::{ClientBuilder, Tls};
use crate::error::{Error, ErrorKind};
use wire::parse_duration;

/// Reads the settings from a URL.
pub(super) fn parse(url: &str) -> Result<ClientBuilder, Error> {
    let url = url.trim();
    let rest = url
        .strip_prefix(SCHEME)
        .ok_or_else(|| bad(&wrong_scheme(url)))?;
    let (seeds, query) = rest.split_once('?').unwrap_or((rest, ""));
    let seeds = seeds.strip_suffix('/').unwrap_or(seeds);
    if seeds.contains(char::is_whitespace) {
        return Err(bad(
            "there is white space between its nodes: separate them with commas",
        ));
    }
    if seeds.contains(['/', '@', '#']) {
        return Err(bad(
            "only host:port may appear between starling:// and /?, separated by commas",
        ));
    }
    let seeds = seeds.split(',').filter(|seed| !seed.is_empty());
    let mut builder = ClientBuilder::new().seeds(seeds);
    let mut files = Files::default();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let value = unescaped(value)?;
        match name {
            "ca" => files.ca = Some(value),
            "cert" => files.cert = Some(value),
            "key" => files.key = Some(value),
            "app" => builder = builder.app_name(value),
            "region" => builder = builder.region(value),
            "zone" => builder = builder.zone(value),
            "failover" => {
                let is_allowed = value
                    .parse()
                    .map_err(|_other| bad("failover must be true or false"))?;
                builder = builder.failover(is_allowed);
            }
            "timeout_ms" => {
                let millis = value
                    .parse()
                    .map_err(|error| bad(&format!("timeout_ms must be a number ({error})")))?;
                builder = builder.timeout(Duration::from_millis(millis));
            }
            "timeout" => {
                let timeout = parse_duration(&value).map_err(|error| bad(&error.to_string()))?;
                builder = builder.timeout(timeout);
            }
            other => return Err(bad(&format!("it has an unknown parameter, {other:?}"))),
        }
    }
    Ok(builder.tls(files.into_tls()?))
}

#[derive(Default)]
struct Files {
    ca: Option<String>,
    cert: Option<String>,
    key: Option<String>,
}

impl Files {
    fn into_tls(self) -> Result<Tls, Error> {
        let Some(ca) = self.ca else {
            return Err(bad(
                "it names no authority: add ?ca=FILE, because TLS is always on",
            ));
        };
        match (self.cert, self.key) {
            (Some(cert), Some(key)) => Ok(Tls::ca_file(ca).identity_files(cert, key)),
            (None, None) => Ok(Tls::ca_file(ca)),
            (Some(_), None) | (None, Some(_)) => Err(bad("cert and key must be given together")),
        }
    }
}

/// Replaces each `%XX` by the byte it stands for.
fn unescaped(text: &str) -> Result<String, Error> {
    let wrong = || bad("a % must be followed by two hexadecimal digits");
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
        let high = digit(rest.next());
        let low = digit(rest.next());
        let (high, low) = high.zip(low).ok_or_else(wrong)?;
        bytes.extend(u8::try_from(high * 16 + low));
    }
    String::from_utf8(bytes)
        .map_err(|error| bad(&format!("an escaped parameter is not UTF-8 ({error})")))
}

/// Says how a text differs from a connection URL, and what one looks like.
fn wrong_scheme(text: &str) -> String {
    let why = match text.split_once("://") {
        _ if text.starts_with(['"', '\'', '`']) => "it is in quotation marks".to_owned(),
        Some((scheme, _)) => format!("it starts with {scheme}://"),
        None => "it does not start with starling://".to_owned(),
    };
    format!("{why}: write {FORM}")
}

fn bad(reason: &str) -> Error {
    let message = format!("the connection URL is malformed: {reason}; nothing was sent");
    Error::local(ErrorKind::Setup, message)
}

const SCHEME: &str = "starling://";
const FORM: &str = "starling://HOST:PORT/?ca=FILE&cert=FILE&key=FILE";

#[cfg(test)]
mod tests {
    use super::{ErrorKind, parse, unescaped};

    #[test]
    fn a_url_sets_nodes_certificates_timeout_and_name() {
        let url = "starling://h1:7401,h2/?ca=a%20b/ca.pem&cert=c&key=k&timeout_ms=800&app=shop";
        let shown = format!("{:?}", parse(url).unwrap());
        for part in [
            "\"h1:7401\"",
            "\"h2:7401\"",
            "a b/ca.pem",
            "800ms",
            "\"shop\"",
        ] {
            assert!(shown.contains(part), "{part} in {shown}");
        }
    }

    #[test]
    fn white_space_around_a_url_is_ignored() {
        let shown = format!(
            "{:?}",
            parse(" starling://h1/?ca=a.pem&timeout=2s\r\n").unwrap()
        );
        assert!(shown.contains("\"a.pem\""), "{shown}");
        assert!(shown.contains("2s"), "{shown}");
    }

    #[test]
    fn a_malformed_url_is_refused_with_a_reason() {
        for (url, reason) in [
            ("http://h1/?ca=x", "http://: write starling://"),
            ("\"starling://h1:7401/?ca=x\"", "quotation marks"),
            ("'starling://h1:7401/?ca=x'", "quotation marks"),
            ("h1:7401", "write starling://"),
            ("starling://h 1:7401/?ca=x", "white space"),
            ("starling://h1:7401/?ca=x&timeout=1M", "minutes or months"),
            ("starling://h1:7401/", "TLS is always on"),
            ("starling://h1:7401/?ca=x&cert=y", "given together"),
            ("starling://h1:7401/?ca=x&coffee=1", "coffee"),
            ("starling://h1:7401/db/?ca=x", "only host:port"),
            ("starling://h1:7401/?ca=%zz", "hexadecimal"),
            ("starling://h1:7401/?ca=x&timeout_ms=soon", "number"),
        ] {
            let error = parse(url).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Setup);
            assert!(error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn escapes_are_decoded_as_utf8() {
        assert_eq!(unescaped("%c3%b6l%26").unwrap(), "öl&");
        assert!(unescaped("%c3").is_err());
        assert!(unescaped("%c").is_err());
    }
}
