//! Operation ids that are sent twice: with the same change, which must count once, and with another
//! change, which must be refused.

use anyhow::{bail, ensure};

use crate::bad_input::requests::{read_of, write_as};
use crate::bad_input::{Bystander, cluster};
use starling::wire::{
    FailureKind, Kind, Mutation, Outcome, Request, Response, State, WriteResponse,
};
use starling_tests::raw::Raw;
use starling_tests::workload::make_bucket;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operation_id_is_accepted_for_one_change_only() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let client = cluster.client().await?;
    let raw = Raw::client(&cluster).await?;
    for (kind, name) in Kind::ALL {
        make_bucket(&cluster, &client, name, kind).await?;
        let empty = state(&raw, kind).await?;
        let [first, second] = changes(kind)?;
        let written = written(&raw, &first).await?;
        ensure!(!written.repeated, "{name}: {written:?}");
        let changed = state(&raw, kind).await?;
        ensure!(changed != empty, "{name}: {changed:?}");
        let refused = raw.failure(&second).await?;
        let answer = (refused.kind, refused.outcome);
        let expected = (FailureKind::BadOperation, Outcome::NotApplied);
        ensure!(answer == expected, "{name}: {refused:?}");
        let retried = self::written(&raw, &first).await?;
        ensure!(retried.repeated, "{name}: {retried:?}");
        ensure!(
            state(&raw, kind).await? == changed,
            "{name}: the state has changed"
        );
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

/// Returns two different changes to the same key, or to a field of it for maps, with the same
/// operation id. The second one would change the result of the first.
fn changes(kind: Kind) -> anyhow::Result<[Request; 2]> {
    let put = |value: &str| Mutation::Put(value.as_bytes().to_vec().into());
    let add = |element: &str| Mutation::Add(vec![element.as_bytes().to_vec().into()]);
    let insert = |item: &str| Mutation::Insert {
        after: None,
        before: None,
        items: vec![item.as_bytes().to_vec().into()],
    };
    let mutations = match kind {
        Kind::Value | Kind::Register | Kind::Map => ["a", "b"].map(put),
        Kind::Counter | Kind::BoundedCounter => [5, 6].map(Mutation::Increment),
        Kind::Set | Kind::GrowSet | Kind::RemoveSet | Kind::Sketch => ["e", "f"].map(add),
        Kind::Max => [5, 6].map(Mutation::Offer),
        Kind::Min => [5, 4].map(Mutation::Offer),
        Kind::Flag | Kind::DisableFlag => [true, false].map(Mutation::Switch),
        Kind::List => ["x", "y"].map(insert),
    };
    let mut requests = mutations.map(|mutation| write_as(kind.name(), kind, "k", mutation));
    let [Request::Write(first), Request::Write(second)] = &mut requests else {
        bail!("`write_as` returns writes")
    };
    second.operation = first.operation;
    for write in [first, second] {
        write.w = Some(3);
        if kind == Kind::Map {
            let edit = &mut write.items[0].edits[0];
            edit.path = vec![b"field".to_vec().into()];
            edit.kind = Kind::Register;
        }
    }
    Ok(requests)
}

async fn written(raw: &Raw, request: &Request) -> anyhow::Result<WriteResponse> {
    match raw.ask(request).await? {
        Response::Written(written) => Ok(written),
        other => bail!("{other:?}"),
    }
}

/// Reads the key from the bucket that has the name of the kind.
async fn state(raw: &Raw, kind: Kind) -> anyhow::Result<State> {
    let request = read_of(kind.name(), kind, Some(3), 5_000);
    match raw.ask(&request).await? {
        Response::Read(read) => Ok(read.state),
        other => bail!("{other:?}"),
    }
}
