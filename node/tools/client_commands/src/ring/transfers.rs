//! Shows the progress of a ring change, and waits for its end.

use std::time::Duration;

use bytesize::ByteSize;
use serde_json::json;

use crate::exit::Exit;
use crate::output::{Output, TableCell};
use ring::NodeId;
use ring::change::{Moves, Share};
use starling::Client;
use views::ring_view::{RingView, Waiting, explain, wait_for_change, waiting};

/// Shows the progress of a change, and with `wait` waits for it to finish.
pub(super) async fn show(
    client: &Client,
    wait: Option<Duration>,
    output: Output,
) -> anyhow::Result<Exit> {
    let cluster = wait_for_change(client, wait.unwrap_or_default()).await?;
    let view = RingView::of(&cluster)?;
    print(&view, output)?;
    Ok(if wait.is_none() || waiting(&view)? == Waiting::Nothing {
        Exit::Done
    } else {
        Exit::Unavailable
    })
}

/// Prints the progress of a change.
pub(super) fn print(view: &RingView<'_>, output: Output) -> anyhow::Result<()> {
    let moves: Moves = view.moves_to(&view.target(false)?);
    let waiting = waiting(view)?;
    let is_paused = view.report.is_paused;
    let limit = view.report.bytes_per_second;
    if output.is_json() {
        let node = |(id, share): (NodeId, Share)| {
            json!({
                "node": id.to_string(),
                "name": view.name(id),
                "partitions": share.before,
                "after": share.after,
                "to_receive": share.received,
            })
        };
        output.json(&json!({
            "v": 1,
            "done": waiting == Waiting::Nothing,
            "copies_to_move": moves.copies(),
            "nodes": moves.shares().map(node).collect::<Vec<_>>(),
            "paused": is_paused,
            "bytes_per_second": (limit > 0).then_some(limit),
            "waiting": explain(view, &waiting),
        }))?;
        return Ok(());
    }
    let row = |(id, share): (NodeId, Share)| -> Vec<TableCell> {
        let numbers = [share.before, share.after, share.received];
        let numbers = numbers.map(|number| number.to_string().into());
        [view.name(id).into()].into_iter().chain(numbers).collect()
    };
    let headings = ["NODE", "PARTITIONS", "AFTER", "TO RECEIVE"];
    output.table(&headings, moves.shares().map(row).collect())?;
    if limit > 0 {
        output.line(format_args!(
            "limit: each node receives at most {} per second",
            ByteSize(limit).display().si()
        ))?;
    }
    output.line(explain(view, &waiting))?;
    Ok(())
}
