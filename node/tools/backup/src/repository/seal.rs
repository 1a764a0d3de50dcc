//! The envelope of every object: compressed, perhaps encrypted, and bound to its name.
//!
//! ```text
//!   "STARLING" | u8 format = 1 | u8 is encrypted | salt, 32 B, if so | body | SHA-256, 32 B
//! ```
//!
//! The body is the length of the contents (32 bits, little endian) and one LZ4 block. The hash
//! covers the object's name and all bytes before the hash.
//!
//! An encrypted body is sealed with AES-256-GCM, with a nonce of zeros and the object's name as
//! associated data. The object's key is derived with HKDF-SHA256 from the key file without
//! surrounding white space, the salt, and the info string `starling backup`.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::digest::{self, SHA256, SHA256_OUTPUT_LEN};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

use crate::error::Error;

/// The secret from which the key of each object is derived.
#[derive(Clone)]
pub struct EncryptionKey(Vec<u8>);

impl EncryptionKey {
    /// Reads the secret from a file, trimming surrounding white space.
    pub fn read(file: &Path) -> Result<Self, Error> {
        let secret = read_secret(file, MAX_SECRET)?.trim_ascii().to_vec();
        if secret.len() < SALT {
            return Err(Error::Refused(format!(
                "{} has fewer than 32 bytes; nothing was done: make a key with `head -c 32 \
                 /dev/urandom | base64`",
                file.display()
            )));
        }
        Ok(Self(secret))
    }

    /// Derives an object's key from its salt. Each key encrypts a single object, so the nonce can
    /// be constant.
    fn of_object(&self, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let key = UnboundKey::from(extracted.expand(&[b"starling backup"], &AES_256_GCM).ok()?);
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; _])))
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EncryptionKey")
    }
}

/// Reads the beginning of a file with a key or credentials.
pub(super) fn read_secret(file: &Path, limit: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|opened| opened.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| {
        Error::Storage(format!(
            "{} cannot be read; nothing was done: {error}",
            file.display()
        ))
    })?;
    Ok(bytes)
}

pub(super) fn seal(
    name: &str,
    plain: &[u8],
    key: Option<&EncryptionKey>,
) -> Result<Vec<u8>, Error> {
    let failed = || Error::Storage(format!("object {name} cannot be encrypted"));
    let mut object = [MAGIC, &[FORMAT, key.is_some().into()]].concat();
    let mut body = lz4_flex::block::compress_prepend_size(plain);
    if let Some(key) = key {
        let mut salt = [0; SALT];
        let (key, nonce) = getrandom::fill(&mut salt)
            .ok()
            .and_then(|()| key.of_object(&salt))
            .ok_or_else(failed)?;
        let sealed = key.seal_in_place_append_tag(nonce, Aad::from(name), &mut body);
        sealed.ok().ok_or_else(failed)?;
        object.extend(salt);
    }
    object.append(&mut body);
    object.extend_from_slice(checksum(name, &object).as_ref());
    Ok(object)
}

pub(super) fn open(
    name: &str,
    object: &[u8],
    key: Option<&EncryptionKey>,
) -> Result<Vec<u8>, Error> {
    let damaged = || Error::Damaged(name.to_owned());
    let refused = |why: &str| Error::Refused(format!("object {name} {why}"));
    let (sealed, sum) = object
        .split_last_chunk::<SHA256_OUTPUT_LEN>()
        .ok_or_else(damaged)?;
    let rest = sealed
        .strip_prefix(MAGIC)
        .filter(|_| checksum(name, sealed).as_ref() == sum);
    let decrypted;
    let body = match (rest.ok_or_else(damaged)?, key) {
        ([FORMAT, 0, body @ ..], None) => body,
        ([FORMAT, 1, rest @ ..], Some(key)) => {
            decrypted = decrypt(name, rest, key)
                .ok_or_else(|| refused("was encrypted with another key: check --key-file"))?;
            &decrypted
        }
        ([FORMAT, 0, ..], Some(_)) => {
            return Err(refused(
                "is not encrypted: leave out --key-file, or use another repository",
            ));
        }
        ([FORMAT, 1, ..], None) => {
            return Err(refused("is encrypted: pass its key with --key-file"));
        }
        _ => {
            return Err(refused(
                "has the format of a later version: use that version",
            ));
        }
    };
    decompress(body).ok_or_else(damaged)
}

pub(crate) fn decompress(body: &[u8]) -> Option<Vec<u8>> {
    let (&size, compressed) = body.split_first_chunk()?;
    let size = usize::try_from(u32::from_le_bytes(size)).ok()?;
    // Check the claimed size before allocating. A byte of LZ4 expands to at most 255 bytes.
    let is_possible = size <= MAX_BYTES.min(compressed.len().saturating_mul(255));
    is_possible.then(|| lz4_flex::block::decompress(compressed, size).ok())?
}

fn decrypt(name: &str, salted: &[u8], key: &EncryptionKey) -> Option<Vec<u8>> {
    let (salt, body) = salted.split_at_checked(SALT)?;
    let (key, nonce) = key.of_object(salt)?;
    let mut body = body.to_vec();
    let length = key
        .open_in_place(nonce, Aad::from(name), &mut body)
        .ok()?
        .len();
    body.truncate(length);
    Some(body)
}

fn checksum(name: &str, bytes: &[u8]) -> digest::Digest {
    let mut context = digest::Context::new(&SHA256);
    context.update(name.as_bytes());
    context.update(bytes);
    context.finish()
}

/// The largest object, also when it is decompressed.
pub(super) const MAX_BYTES: usize = 1 << 30;
const MAX_SECRET: u64 = 64 << 10;
const MAGIC: &[u8] = b"STARLING";
const FORMAT: u8 = 1;
const SALT: usize = 32;

#[cfg(test)]
mod tests {
    use super::{EncryptionKey, Error, open, seal};

    #[test]
    fn every_flipped_bit_and_every_other_name_is_damage() {
        for key in [None, Some(&EncryptionKey(vec![7; 32]))] {
            let object = seal("data/a", b"the order of ada", key).unwrap();
            assert_eq!(open("data/a", &object, key).unwrap(), b"the order of ada");
            assert!(open("data/b", &object, key).unwrap_err().is_damage());
            assert_eq!(
                object.windows(5).any(|window| window == b"order"),
                key.is_none()
            );
            for at in 0..object.len() {
                let mut flipped = object.clone();
                flipped[at] ^= 1;
                assert!(open("data/a", &flipped, key).unwrap_err().is_damage());
                assert!(open("data/a", &object[..at], key).unwrap_err().is_damage());
            }
        }
    }

    #[test]
    fn a_wrong_key_is_not_taken_for_damage() {
        let keys = [
            None,
            Some(EncryptionKey(vec![7; 32])),
            Some(EncryptionKey(vec![8; 32])),
        ];
        for (sealing, opening) in [(0, 1), (1, 0), (1, 2)] {
            let object = seal("a", b"x", keys[sealing].as_ref()).unwrap();
            assert!(matches!(
                open("a", &object, keys[opening].as_ref()),
                Err(Error::Refused(_))
            ));
        }
    }
}
