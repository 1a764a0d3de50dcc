//! The cursors of listings. A listing stops at any row of its partition, often at one of another
//! bucket, so its position is encrypted.
//!
//! ```text
//!   u8 0xC1 | AES-256-GCM-SIV of: row key | 0x80 | zeros up to a multiple of 64 bytes
//! ```
//!
//! The padding hides the length of the key. A state machine has no random nonce, and SIV
//! (RFC 8452) needs none: equal cursors show only that their positions are equal. The bucket is
//! authenticated too, so a cursor fits no other listing.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;

use super::token::TokenKey;
use ring::BucketId;

impl TokenKey {
    /// Returns the cursor for a position. `None` if the cipher fails.
    pub fn seal_cursor(&self, bucket: BucketId, position: &[u8]) -> Option<Vec<u8>> {
        let mut text = [position, &[END]].concat();
        text.resize(text.len().next_multiple_of(PADDING), 0);
        let key = self.cursor_key()?;
        let bucket = Aad::from(bucket.0.to_be_bytes());
        key.seal_in_place_append_tag(nonce(), bucket, &mut text)
            .ok()?;
        Some([&[ENCRYPTED], &text[..]].concat())
    }

    /// Returns the position in a cursor. `None` if no node of this cluster made it for this bucket.
    pub(super) fn open_cursor(&self, bucket: BucketId, cursor: &[u8]) -> Option<Vec<u8>> {
        let mut text = cursor.strip_prefix(&[ENCRYPTED])?.to_vec();
        let key = self.cursor_key()?;
        let bucket = Aad::from(bucket.0.to_be_bytes());
        let padded = key.open_in_place(nonce(), bucket, &mut text).ok()?;
        let end = padded.iter().rposition(|&byte| byte == END)?;
        padded.get(..end).map(<[u8]>::to_vec)
    }

    fn cursor_key(&self) -> Option<LessSafeKey> {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes());
        let key = hmac::sign(&secret, b"listing cursors");
        let key = UnboundKey::new(&AES_256_GCM_SIV, key.as_ref()).ok()?;
        Some(LessSafeKey::new(key))
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// No row key begins with this byte.
const ENCRYPTED: u8 = 0xC1;
const END: u8 = 0x80;
const PADDING: usize = 64;
