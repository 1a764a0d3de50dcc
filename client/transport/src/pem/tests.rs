//! Tests with certificates and keys in the forms in which programs save them, and with damaged
//! ones.

use std::fs;

use rcgen::{CertificateParams, KeyPair};

use super::{IdentityError, Pem};

/// Two certificates and the key of the first, as PEM text.
fn certificates_and_key() -> (String, String, String) {
    let make = || {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(Vec::new()).expect("no names to be wrong");
        let certificate = params.self_signed(&key).expect("a sound certificate");
        (certificate.pem(), key.serialize_pem())
    };
    let (one, key) = make();
    let (other, _) = make();
    (one, other, key)
}

fn count(text: impl Into<Vec<u8>>) -> Result<usize, IdentityError> {
    let found = Pem::Text(text.into()).certificates()?;
    Ok(found.len())
}

#[test]
fn certificates_are_read_in_all_common_encodings() {
    let (one, other, key) = certificates_and_key();
    let wide: Vec<u16> = format!("{one}{other}").encode_utf16().collect();
    let little = wide.iter().flat_map(|unit| unit.to_le_bytes());
    let big = wide.iter().flat_map(|unit| unit.to_be_bytes());
    let texts: [Vec<u8>; 10] = [
        format!("{one}{other}").into(),
        format!("{}{other}", one.trim_end()).into(),
        format!("\u{feff}{one}{other}").into(),
        format!("{one}{other}").replace('\n', "\r\n").into(),
        format!("{one}{other}").replace('\n', "\r").into(),
        format!("0 s:CN = one\n{one}\n# the new one\n{key}{other}").into(),
        format!("{one}{other}").replace('\n', "\n   ").into(),
        [0xff, 0xfe].into_iter().chain(little.clone()).collect(),
        [0xfe, 0xff].into_iter().chain(big).collect(),
        little.collect(),
    ];
    for text in texts {
        let shown = String::from_utf8_lossy(&text).into_owned();
        assert_eq!(count(text), Ok(2), "{shown}");
    }
}

#[test]
fn der_is_read_too() {
    let (one, _, key) = certificates_and_key();
    let certificates = Pem::Text(one.into()).certificates().expect("one");
    assert_eq!(count(certificates[0].to_vec()), Ok(1));
    let key = Pem::Text(key.into()).private_key().expect("a key");
    let der = Pem::Text(key.secret_der().to_vec());
    assert_eq!(der.private_key(), Ok(key));
    assert!(der.certificates().is_err());
}

#[test]
fn no_certificate_is_left_out_silently() {
    let (one, other, _) = certificates_and_key();
    let damaged = [
        (one.replace("-----END", "----END"), "line 1"),
        (
            format!("{one}{}", other.replace("-----BEGIN", "----BEGIN")),
            "END line is damaged",
        ),
        (
            format!("{one}{}", other.replace("-----END CERTIFICATE-----", "")),
            "has no END line",
        ),
        (
            format!(
                "{one}{}",
                other.replace("CERTIFICATE", "TRUSTED CERTIFICATE")
            ),
            "\"TRUSTED CERTIFICATE\"",
        ),
        (
            format!("{one}{}", other.replacen("MII", "M!I", 1)),
            "is damaged",
        ),
        (
            format!("{one}{}", other.replacen("MII", "MIA", 1)),
            "not a certificate",
        ),
    ];
    let line = one.lines().count() + 1;
    for (at, (text, what)) in damaged.into_iter().enumerate() {
        let error = count(text.clone()).expect_err(&text).to_string();
        assert!(error.contains(what), "{what}: {error}");
        let line = format!("line {}", if at == 0 { 1 } else { line });
        assert!(error.contains(&line), "{line}: {error}");
    }
}

#[test]
fn the_error_says_what_a_wrong_file_contains() {
    let (one, _, key) = certificates_and_key();
    assert_eq!(count(""), Err(IdentityError::NoCertificate));
    let swapped = count(key.clone()).expect_err("it is a key").to_string();
    assert!(swapped.contains("swapped?"), "{swapped}");
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("node.key");
    let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    for (text, what) in [
        (one, "swapped?"),
        (encrypted, "encrypted"),
        (key.replace("-----END", ""), "line 1"),
        ("no key".to_owned(), "no PEM text"),
    ] {
        fs::write(&file, text).expect("written");
        let error = Pem::File(file.clone()).private_key().expect_err(what);
        let error = error.to_string();
        assert!(error.contains(what), "{what}: {error}");
        assert!(error.starts_with(&file.display().to_string()), "{error}");
    }
}

#[test]
fn the_key_of_another_user_needs_sudo_and_keeps_its_permissions() {
    // EACCES and ENOENT. No real file is closed to root, who may run this test.
    for (code, needs_sudo) in [(13, true), (2, false)] {
        let error = IdentityError::Unreadable {
            path: "node.key".into(),
            reason: std::io::Error::from_raw_os_error(code).to_string(),
        };
        let text = error.to_string();
        assert_eq!(text.contains("sudo"), needs_sudo, "{text}");
        assert!(!text.contains("permissions"), "{text}");
    }
}
