//! Context tokens: what a client has seen of a key, opaque and authenticated.
//!
//! ```text
//!   +---------+-------------------+----------------------+------------------------+
//!   | version | subject           | context              | authenticator          |
//!   |   0x01  | u64 big endian    | crdt::Context, dots  | u64 big endian         |
//!   +---------+-------------------+----------------------+------------------------+
//!             SipHash-2-4 of the                           SipHash-2-4 of all before,
//!             bucket, key, element                         keyed by the cluster's secret
//! ```
//!
//! Version 2 has the name of an archive before the dots, which leave that archive out
//! ([`crate::archives`]). The token of a whole key may have a [fingerprint](wire::fingerprint_in)
//! before its subject. The token of a write may list omitted increments after its dots.
//!
//! A token is bound to one cluster and one key. For another key it would claim events that the
//! client has not seen, and a write would remove values that the client has not read. A token from
//! a read of one element of a set is bound to that element. The authenticator keeps clients from
//! inventing events. A token is not encrypted: it shows node numbers and counters.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::Hasher;

use siphasher::sip::SipHasher24;
use siphasher::sip128::{self, Hasher128};

use crate::base::keys::RowKey;
use crate::base::messages::name_in;
use crate::coordinator::context_of_reader;
use crate::mutants::mutant;
use crate::service::cluster::Secret;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::{Context, OpId, Row};
use ring::{BucketId, ClusterId, NodeId};
use wire::{FINGERPRINTED, HAS_FORMAT_7, Key, MAX_CONTEXT};

/// Makes and opens the tokens of one cluster.
#[derive(Debug, Clone)]
pub struct TokenKey {
    cluster: ClusterId,
    pub(super) secret: Secret,
}

/// What a token is bound to: a key, or one element of a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject(u64);

/// The dots in a token of a context or a session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SealedDots {
    /// The name of the archive that has the other dots.
    pub archive: Option<u64>,
    /// The dots that are listed.
    pub rest: DotSet,
    /// The increments that the context of a write leaves out.
    pub omitted: DotSet,
}

impl SealedDots {
    pub(super) fn of(dots: &DotSet) -> Self {
        Self {
            archive: name_in(dots),
            rest: dots.without_archive(),
            omitted: DotSet::default(),
        }
    }

    pub(super) fn encode(&self, encoder: &mut Encoder) {
        self.archive.inspect(|&name| encoder.u64(name));
        self.rest.encode(encoder);
    }

    pub(super) fn decode(
        has_archive: bool,
        decoder: &mut Decoder<'_>,
    ) -> Result<Self, DecodeError> {
        Ok(Self {
            archive: has_archive.then(|| decoder.u64("archive")).transpose()?,
            rest: DotSet::decode(decoder)?,
            omitted: DotSet::default(),
        })
    }
}

impl TokenKey {
    /// Creates the key of a cluster with this secret.
    pub fn new(cluster: ClusterId, secret: &Secret) -> Self {
        Self {
            cluster,
            secret: *secret,
        }
    }

    /// Returns the subject of a key, or of one element of it.
    pub fn scope(&self, bucket: BucketId, key: &Key, element: Option<&[u8]>) -> Subject {
        let mut hasher = SipHasher24::new_with_key(&SUBJECTS);
        hasher.write(&self.cluster.0.to_be_bytes());
        hasher.write(&bucket.0.to_be_bytes());
        for part in [
            &key.partition[..],
            &key.sort[..],
            element.unwrap_or_default(),
        ] {
            // The lengths tell ("ab", "c") from ("a", "bc").
            hasher.write(&u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
            hasher.write(part);
        }
        hasher.write(&[u8::from(element.is_some())]);
        Subject(hasher.finish())
    }

    /// Returns the token of a context. `None` if it would be larger than [`MAX_CONTEXT`].
    pub fn seal(&self, subject: Subject, context: &Context) -> Option<Vec<u8>> {
        self.seal_dots(subject, &SealedDots::of(context.dots()))
    }

    /// Returns the token of these dots. `None` if it would be larger than [`MAX_CONTEXT`].
    pub fn seal_dots(&self, subject: Subject, dots: &SealedDots) -> Option<Vec<u8>> {
        self.seal_with(subject, dots, None)
    }

    pub(super) fn seal_with(
        &self,
        subject: Subject,
        dots: &SealedDots,
        fingerprint: Option<u64>,
    ) -> Option<Vec<u8>> {
        let mut encoder = Encoder::with_capacity(96);
        let lists_omitted = !dots.omitted.is_empty();
        let version = dots.archive.map_or(VERSION, |_| WITH_ARCHIVE);
        let version = if lists_omitted {
            version | LISTS_OMITTED
        } else {
            version
        };
        encoder.u8(fingerprint.map_or(version, |_| version | FINGERPRINTED));
        fingerprint.inspect(|&hash| encoder.u64(hash));
        encoder.u64(subject.0);
        dots.encode(&mut encoder);
        if lists_omitted {
            dots.omitted.encode(&mut encoder);
        }
        let mut token = encoder.finish();
        let authenticator = self.authenticator(&token);
        token.extend_from_slice(&authenticator.to_be_bytes());
        (token.len() <= MAX_CONTEXT).then_some(token)
    }

    /// Returns the token after a read. If the context is too large, because nodes have restarted
    /// thousands of times without an archive, only what the rows say of themselves stays. A write
    /// with that token replaces what was read, but an older version that only a lagging owner shows
    /// can survive it.
    pub fn seal_read(
        &self,
        subject: Subject,
        context: &Context,
        rows: &BTreeMap<RowKey, Row>,
        fingerprint: Option<u64>,
    ) -> Option<Vec<u8>> {
        let shorter = || {
            let context = context_of_reader(&Context::default(), rows);
            self.seal_with(subject, &SealedDots::of(context.dots()), fingerprint)
        };
        let mut dots = SealedDots::of(context.dots());
        if dots.archive.is_some() {
            // A stand-in has no archives. With these dots its put still replaces what was read.
            let shown = rows.values().flat_map(|row| row.versions().keys());
            shown
                .take(MOST_SHOWN)
                .for_each(|&dot| dots.rest.insert(dot));
        }
        mutant!(TokenWithoutBases => dots.archive = None);
        self.seal_with(subject, &dots, fingerprint).or_else(shorter)
    }

    /// Returns the token after a write at `node`. If the context is too large for a token, only the
    /// last events of that node stay, with the write's own among them. To claim less is always
    /// safe: at worst the next write leaves a sibling, which a later read and write resolve.
    pub fn seal_written(
        &self,
        subject: Subject,
        context: &Context,
        omitted: &DotSet,
        node: NodeId,
    ) -> Vec<u8> {
        let seal = |context: &Context| {
            let dots = SealedDots {
                omitted: omitted.clone(),
                ..SealedDots::of(context.dots())
            };
            self.seal_dots(subject, &dots)
        };
        seal(context)
            .or_else(|| seal(&latest_of(context, node)))
            .unwrap_or_default()
    }

    /// Returns the dots in a token, and which of the allowed subjects the token has. Empty bytes
    /// are the empty context of the first subject.
    ///
    /// # Errors
    /// When the token is damaged, forged, or of another key or cluster.
    pub fn open(
        &self,
        token: &[u8],
        allowed: &[Subject],
    ) -> Result<(SealedDots, Subject), BadToken> {
        if token.is_empty() {
            let first = allowed.first().copied().ok_or(BadToken::OtherKey)?;
            return Ok((SealedDots::default(), first));
        }
        if token.len() > MAX_CONTEXT {
            return Err(BadToken::TooLarge { size: token.len() });
        }
        let first = token.first().copied().unwrap_or_default();
        let has_archive = match first & !(FINGERPRINTED | HAS_FORMAT_7 | LISTS_OMITTED) {
            VERSION => false,
            WITH_ARCHIVE => true,
            _ => return Err(BadToken::UnknownVersion { found: first }),
        };
        let head = if first & FINGERPRINTED == 0 {
            1
        } else {
            1 + size_of::<u64>()
        };
        let (signed, authenticator) = token.split_last_chunk::<8>().ok_or(BadToken::Truncated)?;
        let mut decoder = Decoder::new(signed.get(head..).ok_or(BadToken::Truncated)?);
        let found = Subject(decoder.u64("scope").map_err(|_short| BadToken::Truncated)?);
        let is_allowed = allowed.contains(&found);
        // Compared as one number: the time does not show how many bytes are right.
        let is_genuine = self.authenticator(signed) == u64::from_be_bytes(*authenticator);
        match (is_genuine, is_allowed) {
            (true, true) => {}
            (true, false) => return Err(BadToken::OtherKey),
            (false, true) => return Err(BadToken::Forged),
            (false, false) => return Err(BadToken::OtherCluster),
        }
        let mut dots =
            SealedDots::decode(has_archive, &mut decoder).map_err(BadToken::Malformed)?;
        if first & LISTS_OMITTED != 0 {
            dots.omitted = DotSet::decode(&mut decoder).map_err(BadToken::Malformed)?;
        }
        decoder.finish().map_err(BadToken::Malformed)?;
        Ok((dots, found))
    }

    /// Returns the id under which an operation on a bucket is recorded. The buckets of a vnode
    /// share its records, and anyone can compute the id of an idempotency key. The secret keeps the
    /// client of one bucket from choosing an id that an operation on another one will get.
    pub fn operation_in(&self, bucket: BucketId, id: OpId) -> OpId {
        let mut hasher = sip128::SipHasher24::new_with_key(self.secret.as_bytes());
        hasher.write(&bucket.0.to_be_bytes());
        hasher.write(&id.client.to_be_bytes());
        // The sequence stays, because vnodes use its order to save searches for records.
        let client = hasher.finish128().as_u128();
        OpId { client, ..id }
    }

    /// Returns the number that proves that a node of this cluster made these bytes.
    pub(super) fn authenticator(&self, signed: &[u8]) -> u64 {
        let mut hasher = SipHasher24::new_with_key(self.secret.as_bytes());
        hasher.write(signed);
        hasher.finish()
    }
}

/// Why a token was refused. Nothing was done with the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadToken {
    /// It is longer than any token that a node makes.
    TooLarge {
        /// Its size in bytes.
        size: usize,
    },
    /// Its end is missing.
    Truncated,
    /// Another version made it.
    UnknownVersion {
        /// The version found.
        found: u8,
    },
    /// It was changed after a node of this cluster made it for this key.
    Forged,
    /// It belongs to another key, or to another element of the set.
    OtherKey,
    /// No node of this cluster made it.
    OtherCluster,
    /// A node of this cluster made it, but it cannot be decoded.
    Malformed(DecodeError),
}

impl fmt::Display for BadToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the context token ")?;
        match self {
            Self::TooLarge { size } => {
                write!(f, "has {size} bytes, but the limit is {MAX_CONTEXT}")
            }
            Self::Truncated => f.write_str("is cut short"),
            Self::UnknownVersion { found } => {
                write!(
                    f,
                    "has version {found}, and this node reads {VERSION} and {WITH_ARCHIVE}"
                )
            }
            Self::Forged => f.write_str("was changed or cut short after a node made it"),
            Self::OtherKey => f.write_str(
                "belongs to another key, or to one element of a set, or \
 is from before its bucket was emptied",
            ),
            Self::OtherCluster => f.write_str("was made by another cluster, or is garbage"),
            Self::Malformed(error) => write!(f, "is genuine, but cannot be decoded ({error})"),
        }?;
        f.write_str("; nothing was done: read the key again and pass on the context of that read")
    }
}

impl std::error::Error for BadToken {}

/// Returns the last range of events of each actor of `node` in the context.
fn latest_of(context: &Context, node: NodeId) -> Context {
    let mut latest = DotSet::default();
    let mut ranges = context
        .dots()
        .ranges()
        .filter(|(actor, ..)| actor.node == node.0)
        .peekable();
    while let Some((actor, first, last)) = ranges.next() {
        if ranges.peek().is_none_or(|(next, ..)| *next != actor) {
            latest.insert_range(actor, first, last);
        }
    }
    Context::of(latest)
}

const VERSION: u8 = 1;
const WITH_ARCHIVE: u8 = 2;
/// The bit in the first byte which says that omitted increments follow the dots.
const LISTS_OMITTED: u8 = 0x40;
/// The versions that a token names one by one although its archive has them.
const MOST_SHOWN: usize = 4;

/// The hash key of subjects. It is no secret, but must be the same at all nodes.
const SUBJECTS: [u8; 16] = *b"starling context";

#[cfg(test)]
mod tests {
    use crdt::{Actor, Context, Dot};
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};
    use ring::{BucketId, ClusterId, NodeId};
    use wire::{Key, MAX_CONTEXT};

    use super::{BadToken, SealedDots, Subject, TokenKey};
    use crate::service::cluster::Secret;

    fn key() -> TokenKey {
        TokenKey::new(ClusterId(7), &Secret::new([9; 16]))
    }

    fn subject(key: &TokenKey, name: &str) -> Subject {
        key.scope(BucketId::of_name("users"), &Key::from(name), None)
    }

    fn context() -> Context {
        let mut context = Context::default();
        for counter in [1, 2, 5] {
            context.insert(Dot::new(Actor { node: 1, nonce: 2 }, counter));
        }
        context
    }

    #[test]
    fn the_bytes_of_version_1_are_stable() {
        let token = key().seal(subject(&key(), "ada"), &context()).unwrap();
        let hex: String = token.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN);
    }

    #[test]
    fn each_misuse_has_a_message_of_its_own() {
        let ours = key();
        let ada = subject(&key(), "ada");
        let token = ours.seal(ada, &context()).unwrap();
        assert_eq!(
            ours.open(&token, &[ada]),
            Ok((SealedDots::of(context().dots()), ada))
        );
        assert_eq!(ours.open(&[], &[ada]), Ok((SealedDots::default(), ada)));
        assert_eq!(ours.open(&token[..10], &[ada]), Err(BadToken::Truncated));
        assert_eq!(
            ours.open(&token[..token.len() - 1], &[ada]),
            Err(BadToken::Forged)
        );
        assert_eq!(
            ours.open(&token, &[subject(&ours, "bob")]),
            Err(BadToken::OtherKey)
        );
        let theirs = TokenKey::new(ClusterId(8), &Secret::new([8; 16]));
        let there = subject(&theirs, "ada");
        assert_eq!(theirs.open(&token, &[there]), Err(BadToken::OtherCluster));
        let newer = [&[3], &token[1..]].concat();
        assert_eq!(
            ours.open(&newer, &[ada]),
            Err(BadToken::UnknownVersion { found: 3 })
        );
        let endless = vec![1; MAX_CONTEXT + 1];
        assert!(matches!(
            ours.open(&endless, &[ada]),
            Err(BadToken::TooLarge { .. })
        ));
    }

    #[test]
    fn an_elements_token_is_not_its_sets_token() {
        let key = key();
        let bucket = BucketId::of_name("tags");
        let set = Key::new("a", "");
        let subjects = [None, Some(&b""[..]), Some(b"x")].map(|e| key.scope(bucket, &set, e));
        assert!(
            subjects[0] != subjects[1] && subjects[0] != subjects[2] && subjects[1] != subjects[2]
        );
    }

    #[test]
    fn a_written_token_that_is_too_large_still_covers_the_write() {
        let ours = key();
        let ada = subject(&key(), "ada");
        let mut context = context();
        let far = (1..=40_000).map(|n| Dot::new(Actor { node: 5, nonce: 5 }, n * 1_000));
        far.for_each(|dot| context.insert(dot));
        assert_eq!(ours.seal(ada, &context), None);
        let token = ours.seal_written(ada, &context, &crdt::dots::DotSet::default(), NodeId(1));
        let (kept, _) = ours.open(&token, &[ada]).unwrap();
        assert!(kept.rest.contains(Dot::new(Actor { node: 1, nonce: 2 }, 5)));
        assert!(context.dots().covers(&kept.rest));
    }

    proptest! {
        #[test]
        fn any_change_of_a_token_is_detected(at in 0_usize..100, bit in 0_u8..8) {
            let ours = key();
            let ada = subject(&key(), "ada");
            let mut token = ours.seal(ada, &context()).unwrap();
            let at = at % token.len();
            token[at] ^= 1 << bit;
            prop_assert!(ours.open(&token, &[ada]).is_err());
        }

        #[test]
        fn any_bytes_give_a_context_or_an_error(bytes in vec(any::<u8>(), 0..80)) {
            let ours = key();
            let ada = subject(&key(), "ada");
            prop_assert_eq!(ours.open(&bytes, &[ada]).is_ok(), bytes.is_empty());
        }
    }

    const GOLDEN: &str = concat!(
        "01",
        "15b3c89f42cc1667",
        "0100000000000000010000000000000002020101",
        "0300",
        "47cf245d68318e00"
    );
}
