//! A leaderboard: a map with each player's best score.
//!
//! The program sorts the scores, because an index cannot order the fields of one map. Read a board
//! larger than 4 MiB with `scan`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("boards").kind(Kind::Map).await?;
    let board = client.bucket("boards").map("week-52");
    for (player, score) in [("ada", 120), ("eve", 150), ("ada", 90)] {
        board.max(player).offer(score).await?;
    }

    let scores = board.read().await?.into_value();
    let players = scores.iter().map(|(player, _, _)| player);
    let mut ranking: Vec<_> = players.map(|name| (scores.max(name), name)).collect();
    ranking.sort_by(|a, b| b.cmp(a));
    for (score, player) in ranking.iter().take(10) {
        let player = String::from_utf8_lossy(player);
        println!("{} {player}", score.unwrap_or_default());
    }

    assert_eq!((ranking[0].0, ranking[1].0), (Some(150), Some(120)));
    client.close().await;
    Ok(())
}
