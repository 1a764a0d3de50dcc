//! Checks that the transport accepts the certificates that an authority issues.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use rcgen::{BasicConstraints, IsCa, KeyPair, PKCS_ED25519};

use super::{AUTHORITY, Authority, AuthorityError, CertificateFiles, DAY, Validity, named};
use transport::{Identity, Pem, Principal, Role, TrustRoots};

const NOW: Duration = Duration::from_secs(1_800_000_000);

fn validity() -> Validity {
    Validity::days(NOW, 7)
}

fn authority() -> Authority {
    Authority::create(validity()).expect("an authority")
}

#[test]
fn certificates_contain_the_identity_they_were_issued_for() {
    let authority = authority();
    TrustRoots::from_pem(authority.certificate().as_bytes()).expect("an authority");
    let node = authority.issue_node(validity()).expect("a certificate");
    let client = authority
        .issue_client("shop", validity())
        .expect("a certificate");
    let admin = authority
        .issue_admin("ada", validity())
        .expect("a certificate");
    assert!(node.principal.node().is_some());
    assert_eq!(client.principal.role, Role::Client("shop".to_owned()));
    assert_eq!(admin.principal.role, Role::Admin("ada".to_owned()));
    for issued in [node, client, admin] {
        assert_eq!(issued.principal.cluster, authority.cluster());
        let read = Identity::from_pem(issued.certificate.as_bytes(), issued.private_key.as_bytes())
            .expect("an identity");
        assert_eq!(*read.principal(), issued.principal);
        assert_eq!(read.valid_until(), NOW + 7 * DAY);
    }
}

#[test]
fn a_saved_authority_signs_for_the_same_cluster() {
    let directory = tempfile::tempdir().expect("a directory");
    let authority = authority();
    let files = authority.save(directory.path()).expect("written");
    let loaded = Authority::load(directory.path()).expect("read back");
    assert_eq!(loaded.cluster(), authority.cluster());
    assert_eq!(loaded.certificate(), authority.certificate());
    loaded.issue_node(validity()).expect("a certificate");

    let mode = |path| {
        std::fs::metadata(path)
            .expect("a file")
            .permissions()
            .mode()
            & 0o777
    };
    assert_eq!(mode(files.private_key), 0o600);
    assert_eq!(mode(files.certificate), 0o644);
}

#[test]
fn no_file_is_overwritten() {
    let directory = tempfile::tempdir().expect("a directory");
    let issued = authority()
        .issue_client("shop", validity())
        .expect("a certificate");
    let files = issued.save(directory.path(), "shop").expect("written");
    assert_eq!(files, CertificateFiles::named(directory.path(), "shop"));
    assert_eq!(files.principal().expect("an identity"), issued.principal);
    let second = issued.save(directory.path(), "shop");
    assert!(
        matches!(second, Err(AuthorityError::Exists { .. })),
        "{second:?}"
    );
    assert!(second.is_err_and(|error| error.to_string().contains("--renew")));
}

#[test]
fn a_renewed_certificate_keeps_the_identity_and_the_key() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    let authority = authority();
    let node = authority.issue_node(validity()).expect("a certificate");
    let client = authority.issue_client("shop", validity());
    for (issued, name) in [(node, "kv-1"), (client.expect("a certificate"), "shop")] {
        let files = issued.save(path, name).expect("written");
        let longer = Validity::days(NOW, 100);
        let renewed = authority.renew_certificate(path, name, longer);
        let (renewed, _files) = renewed.expect("renewed");
        assert_ne!(renewed.certificate, issued.certificate);
        assert_eq!(renewed.private_key, issued.private_key);
        assert_eq!(files.principal().expect("an identity"), issued.principal);

        std::fs::remove_file(&files.private_key).expect("a key");
        let renewed = authority.renew_certificate(path, name, longer);
        assert_ne!(renewed.expect("renewed").0.private_key, issued.private_key);
        assert_eq!(files.principal().expect("an identity"), issued.principal);
    }
    let foreign = self::authority().renew_certificate(path, "shop", validity());
    assert!(
        matches!(foreign, Err(AuthorityError::Unusable { .. })),
        "{foreign:?}"
    );
}

#[test]
fn a_renewal_replaces_neither_the_authority_nor_a_key() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    let authority = authority();
    authority.save(path).expect("written");
    let shop = authority.issue_client("shop", validity());
    let shop = shop.expect("a certificate");
    std::fs::write(path.join("shop.pem"), shop.certificate + &shop.private_key).expect("written");
    for name in ["ca", "shop"] {
        let read = || std::fs::read(path.join(format!("{name}.pem"))).expect("a file");
        let before = read();
        let renewed = authority.renew_certificate(path, name, validity());
        let is_refused = matches!(renewed, Err(AuthorityError::NotRenewable { .. }));
        assert!(is_refused && read() == before, "{name}: {renewed:?}");
    }
}

#[test]
fn a_renewed_authority_is_trusted_together_with_the_old_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let old = authority();
    old.save(directory.path()).expect("written");
    Authority::renew_in(directory.path(), validity()).expect("renewed");
    let new = Authority::load(directory.path()).expect("read back");
    assert_eq!(new.cluster(), old.cluster());
    assert_ne!(new.private_key(), old.private_key());
    assert!(new.certificate().ends_with(old.certificate()));
    new.issue_node(validity()).expect("a certificate");
    let again = Authority::renew_in(directory.path(), validity());
    assert!(
        matches!(again, Err(AuthorityError::Exists { .. })),
        "{again:?}"
    );
}

#[test]
fn a_name_that_could_not_be_parsed_again_is_refused() {
    for name in ["", "a b", "a/b", "größe", &"a".repeat(65)] {
        let refused = authority().issue_client(name, validity());
        assert!(
            matches!(refused, Err(AuthorityError::BadName { .. })),
            "{name}"
        );
    }
}

#[test]
fn the_key_of_another_authority_is_refused() {
    let one = authority();
    let other = authority();
    assert_ne!(one.cluster(), other.cluster());
    let mixed = Authority::from_pem(one.certificate(), &other.private_key());
    assert!(
        matches!(mixed, Err(AuthorityError::Unusable { .. })),
        "{mixed:?}"
    );
}

/// OpenSSL 3.0 reads only version 1. Keys in version 2 from earlier releases must still load.
#[test]
fn keys_are_written_in_version_1_and_old_ones_still_load() {
    let authority = authority();
    let issued = authority.issue_node(validity()).expect("a certificate");
    for text in [&issued.private_key, &authority.private_key()] {
        let key = Pem::Text(text.as_bytes().to_vec()).private_key();
        let key = key.expect("a key");
        let version = &key.secret_der()[2..5];
        assert_eq!(
            version,
            [0x02, 0x01, 0x00],
            "an INTEGER of one byte, 0 for version 1"
        );
    }
    let old = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
    assert_eq!(old.serialized_der()[2..5], [0x02, 0x01, 0x01]);
    let role = Role::Admin(AUTHORITY.to_owned());
    let principal = Principal {
        cluster: authority.cluster(),
        role,
    };
    let mut params = named("an old authority", &principal, validity()).expect("a name");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let certificate = params.self_signed(&old).expect("a certificate").pem();
    let key = old.serialize_pem();
    Identity::from_pem(certificate.as_bytes(), key.as_bytes()).expect("an identity");
    let loaded = Authority::from_pem(&certificate, &key).expect("an authority");
    loaded.issue_node(validity()).expect("a certificate");
}
