//! Tests of owned and borrowed data in writes, and of errors with `?`.

use std::borrow::Cow;
use std::error::Error as StdError;

use bytes::{Bytes, BytesMut};
use serde_bytes::ByteBuf;

use crate::api::fake::{FakeCluster, mutation, read, written};
use starling::wire::{Mutation, Request, State};
use starling::{Bucket, Client, Conflict, Context, ErrorKind, Gap, IntoBytes, Key};

/// Starts a node whose values have two siblings.
fn cluster() -> FakeCluster {
    FakeCluster::start(1, |_, request| match request {
        Request::Read(_) => {
            let siblings = [b"1", b"2"].map(ByteBuf::from);
            read(State::Value(siblings.to_vec()), b"")
        }
        _ => written(b""),
    })
}

#[tokio::test]
async fn values_of_every_type_are_written_as_their_bytes() {
    async fn put(bucket: &Bucket, value: impl IntoBytes) {
        bucket.put("k", value).await.expect("the node answers");
    }
    let fake = cluster();
    let b = fake.client().await.bucket("values");
    let text = "abc".to_owned();
    let bytes = b"abc".to_vec();
    // All of these end with this function.
    let (borrowed, slice): (&str, &[u8]) = (&text, &bytes);
    let shared = &Bytes::from_static(b"abc");
    put(&b, "abc").await;
    put(&b, borrowed).await;
    for borrowed_twice in &[borrowed] {
        put(&b, borrowed_twice).await;
    }
    put(&b, slice).await;
    put(&b, &text).await;
    put(&b, &bytes).await;
    put(&b, b"abc").await;
    put(&b, *b"abc").await;
    put(&b, text.clone()).await;
    put(&b, bytes.clone()).await;
    put(&b, bytes.clone().into_boxed_slice()).await;
    put(&b, Bytes::from_static(b"abc")).await;
    put(&b, shared).await;
    put(&b, BytesMut::from(borrowed)).await;
    put(&b, Cow::Borrowed(borrowed)).await;
    put(&b, Cow::Borrowed(slice)).await;
    let writes = fake.writes();
    assert_eq!(writes.len(), 16);
    let abc = Mutation::Put(ByteBuf::from(b"abc"));
    assert!(writes.iter().all(|(_, write)| mutation(write) == &abc));
}

#[tokio::test]
async fn elements_items_and_registers_may_be_borrowed() {
    let fake = cluster();
    let client = fake.client().await;
    let names: Vec<String> = ["a", "b"].map(str::to_owned).to_vec();
    let first = &names[0];
    let second = &names[1][..];
    let b = client.bucket("any");
    b.set("k")
        .add(first)
        .add(second)
        .remove(first)
        .await
        .unwrap();
    b.set("k").add_all(&names).await.unwrap();
    b.set("k").contains(second).await.unwrap_err();
    b.grow_set("k").add(second).add(first).await.unwrap();
    b.register("k").set(second).await.unwrap();
    b.hll("k").add_all(names.iter()).await.unwrap();
    b.list("k").insert(&Gap::default(), &names).await.unwrap();
    let map = b.map("k").update(|fields| {
        fields.register("r").set(second);
        fields.set("s").add(first).remove(second);
        fields.value("v").put(second);
    });
    map.await.unwrap();
    let added = [b"a", b"b"].map(ByteBuf::from).to_vec();
    assert_eq!(mutation(&fake.writes()[1].1), &Mutation::Add(added));
}

/// The error of a program that wraps the client's errors.
#[derive(Debug, thiserror::Error)]
enum ProgramError {
    #[error("the store failed")]
    Store(#[from] starling::Error),
}

#[tokio::test]
async fn question_marks_convert_siblings_to_the_callers_error() {
    async fn wrapped(bucket: &Bucket) -> Result<Option<Bytes>, ProgramError> {
        Ok(bucket.get("k").await?.into_single()?)
    }
    async fn boxed(bucket: &Bucket) -> Result<usize, Box<dyn StdError + Send + Sync>> {
        Ok(bucket.get("k").await?.single()?.map_or(0, Bytes::len))
    }
    async fn own(bucket: &Bucket) -> Result<usize, starling::Error> {
        Ok(bucket.get("k").await?.single()?.map_or(0, Bytes::len))
    }
    let fake = cluster();
    let b = fake.client().await.bucket("values");
    let ProgramError::Store(error) = wrapped(&b).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Conflict);
    let source = error.source().and_then(|source| source.downcast_ref());
    assert_eq!(source, Some(&Conflict { siblings: 2 }));
    assert_eq!(own(&b).await.unwrap_err().kind(), ErrorKind::Conflict);
    assert!(boxed(&b).await.unwrap_err().is::<Conflict>());
}

#[tokio::test]
async fn errors_have_a_source() {
    let fake = cluster();
    let b = fake.client().await.bucket("values");
    let codec = b.typed::<String>().get("k").await.unwrap_err();
    assert!(codec.source().is_some(), "{codec}");
    let limit = b.put("", "x").await.unwrap_err();
    assert!(limit.source().is_some(), "{limit}");
    let context = starling::Error::from(Context::from_token("zz").unwrap_err());
    assert!(context.source().is_some(), "{context}");
    let file = Client::connect_url("starling://localhost/?ca=/nowhere/ca.pem").await;
    assert!(file.unwrap_err().source().is_some());
    let kind = b.counter("k").read().await.unwrap_err();
    assert!(
        kind.source().is_none(),
        "this error has no other cause: {kind}"
    );
}

#[tokio::test]
async fn reads_and_updates_take_the_same_merge_function() {
    fn most(siblings: Vec<u8>) -> u8 {
        siblings.into_iter().max().unwrap_or(0)
    }
    let fake = cluster();
    let numbers = fake.client().await.typed::<u8>("values");
    let read = numbers.get("k").await.unwrap();
    assert_eq!(read.merge(most), Some(b'2'));
    let (number, _) = numbers
        .update("k", most, |all| all.unwrap_or(0) + 1)
        .await
        .unwrap();
    assert_eq!(number, b'3');
}

#[tokio::test]
async fn a_text_is_not_decoded_as_a_number_and_the_error_shows_it() {
    let fake = FakeCluster::start(1, |_, _| {
        read(State::Value(vec![ByteBuf::from(b"42")]), b"")
    });
    let numbers = fake.client().await.typed::<u64>("values");
    let error = numbers.get(Key::from("k")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Codec);
    assert!(error.to_string().contains("\"42\""), "{error}");
}
