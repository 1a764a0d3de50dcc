//! Requests to the Redis front. The first byte of the input is the size of the pieces in which the
//! rest arrives.

use bytes::{Bytes, BytesMut};

use redis_front::resp::{Limits, Parser, ProtocolError};

/// The requests keep their limits, and do not depend on the pieces.
pub fn check(input: &[u8]) {
    let Some((&size, bytes)) = input.split_first() else {
        return;
    };
    let whole = parse(bytes, usize::MAX);
    assert_eq!(whole, parse(bytes, usize::from(size) + 1));
    for words in whole.into_iter().flatten() {
        assert!((1..=LIMITS.words).contains(&words.len()));
        assert!(words.iter().map(Bytes::len).sum::<usize>() <= LIMITS.bytes);
    }
}

/// Returns requests in both forms, and some that are refused.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "\0*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*1\r\n$0\r\n\r\n",
        "\x02PING\r\n\r\nSET k  tea\n*0\r\n",
        "\x01*1\r\n$99999\r\n",
        "\x01*1\r\n$1\r\nabc",
    ];
    seeds.map(Vec::from).into()
}

fn parse(bytes: &[u8], piece_size: usize) -> Vec<Result<Vec<Bytes>, ProtocolError>> {
    let mut parser = Parser::default();
    let mut input = BytesMut::new();
    let mut results = Vec::new();
    for piece in bytes.chunks(piece_size) {
        input.extend_from_slice(piece);
        while let Some(result) = parser.next(&mut input, LIMITS).transpose() {
            results.push(result);
            if results.last().is_some_and(Result::is_err) {
                return results;
            }
        }
    }
    results
}

const LIMITS: Limits = Limits::BEFORE_AUTH;
