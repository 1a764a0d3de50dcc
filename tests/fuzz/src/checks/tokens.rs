//! What nodes hand to clients and get back: context tokens, session tokens and cursors. The input
//! is tried as each of them, as it is and as a node would authenticate or encrypt it.

use std::cell::RefCell;
use std::hash::Hasher;

use siphasher::sip::SipHasher24;

use super::client_messages::{
    KEY, Server, contents, encoded, in_session, keys, page, read, scan, write,
};
use super::cluster_state::{SECRET, first_state};
use protocol::api::{Accepted, Scope, TokenKey};
use protocol::keys::KeyPrefix;
use ring::{BucketId, Token};
use wire::{
    ContentsRequest, Key, KeysRequest, Kind, Page, Part, Request, Response, ScanRequest,
    SessionWork,
};

/// A token has one encoding, and a changed one is refused. Any cursor gets a response.
pub fn check(input: &[u8]) {
    FIXTURE.with_borrow_mut(|fixture| {
        let signed = [input, &authenticator(input)].concat();
        for token in [input, &signed] {
            fixture.check_context(token);
            fixture.check_session(token);
        }
        fixture.check_cursor(input);
        let sealed = fixture.tokens.seal_cursor(fixture.bucket, input);
        fixture.check_listing(input);
        fixture.check_listing(&sealed.expect("the cipher works"));
    });
}

/// Returns the tokens and cursors in some responses, and the tokens without their authenticators.
pub fn seeds() -> Vec<Vec<u8>> {
    let Fixture {
        mut server,
        tokens,
        bucket,
        ..
    } = Fixture::new();
    let work = SessionWork::Read(read(Kind::Value, Part::Whole));
    let mut requests = vec![in_session(Vec::new(), work)];
    requests.push(Request::Read(read(Kind::Value, Part::Whole)));
    requests.extend(PAGED.map(|kind| Request::Read(read(kind, Part::Page(page())))));
    let position = KeyPrefix::new(3, Token(1), bucket, KEY.as_bytes(), b"").end();
    let mut seeds = Vec::from_iter(tokens.seal_cursor(bucket, &position));
    seeds.push(position);
    for request in requests {
        let token = match server.ask(&request) {
            Some(Response::InSession(response)) => response.seen,
            Some(Response::Read(response)) => {
                seeds.extend(response.next.map(|cursor| cursor.to_vec()));
                response.context
            }
            other => panic!("{other:?} answers {request:?}"),
        };
        seeds.extend(
            token
                .split_last_chunk::<8>()
                .map(|(signed, _)| signed.to_vec()),
        );
        seeds.push(token.to_vec());
    }
    seeds
}

/// Nothing is written to it, so it serves all inputs.
struct Fixture {
    server: Server,
    tokens: TokenKey,
    bucket: BucketId,
    scope: Scope,
}

impl Fixture {
    fn new() -> Self {
        let mut server = Server::new();
        for kind in [Kind::Value].into_iter().chain(PAGED) {
            server.ask(&Request::Write(write(kind, 1 + kind as u64)));
        }
        let state = first_state(0);
        let tokens = TokenKey::new(state.cluster, &state.secret);
        let bucket = state.buckets.of_name(Kind::Value.name());
        let bucket = bucket.expect("each kind has a bucket").id;
        let scope = tokens.scope(bucket, &Key::from(KEY), None);
        Self {
            server,
            tokens,
            bucket,
            scope,
        }
    }

    fn check_context(&self, token: &[u8]) {
        let opened = self.tokens.open(token, &[self.scope]);
        let Some((dots, _)) = opened.ok().filter(|_| !token.is_empty()) else {
            return;
        };
        let mut plain = token[..token.len() - 8].to_vec();
        if wire::fingerprint_in(token).is_some() {
            plain.drain(1..9);
            plain[0] &= !wire::FINGERPRINTED;
        }
        plain[0] &= !wire::HAS_FORMAT_7;
        plain.extend(authenticator(&plain));
        assert_eq!(self.tokens.seal_dots(self.scope, &dots), Some(plain));
        assert!(self.tokens.open(&changed(token), &[self.scope]).is_err());
        let mut put = write(Kind::Value, 1);
        put.items[0].context = token.to_vec().into();
        Server::new().ask(&Request::Write(put));
    }

    /// The read is not carried out, because it would wait for events that do not exist.
    fn check_session(&self, token: &[u8]) {
        let is_accepted = |token: Vec<u8>| {
            let work = SessionWork::Read(read(Kind::Value, Part::Whole));
            let accepted = self.server.accept(&encoded(&in_session(vec![token], work)));
            matches!(accepted, Accepted::Operation { .. })
        };
        assert!(!(is_accepted(token.to_vec()) && is_accepted(changed(token))));
    }

    /// The length of the cursor chooses one kind and one direction, which is quicker than all.
    fn check_cursor(&mut self, cursor: &[u8]) {
        let kind = PAGED[cursor.len() % PAGED.len()];
        let reverse = cursor.len() % 2 == 1;
        let cursor = || Some(cursor.to_vec().into());
        let page = || Page {
            cursor: cursor(),
            reverse,
            ..page()
        };
        for request in [
            Request::Read(read(kind, Part::Page(page()))),
            Request::Scan(ScanRequest {
                page: page(),
                ..scan(kind)
            }),
            Request::Contents(ContentsRequest {
                cursor: cursor(),
                ..contents(kind)
            }),
        ] {
            self.server.ask(&request);
        }
    }

    fn check_listing(&mut self, cursor: &[u8]) {
        let cursor = Some(cursor.to_vec().into());
        self.server.ask(&Request::Keys(KeysRequest {
            cursor,
            ..keys(Kind::Value)
        }));
    }
}

fn authenticator(signed: &[u8]) -> [u8; 8] {
    let mut hasher = SipHasher24::new_with_key(&SECRET);
    hasher.write(signed);
    hasher.finish().to_be_bytes()
}

fn changed(token: &[u8]) -> Vec<u8> {
    let mut changed = token.to_vec();
    changed[token.len() / 2] ^= 1;
    changed
}

thread_local! {
    static FIXTURE: RefCell<Fixture> = RefCell::new(Fixture::new());
}

/// The kinds that are read page by page.
const PAGED: [Kind; 3] = [Kind::Set, Kind::List, Kind::Map];
