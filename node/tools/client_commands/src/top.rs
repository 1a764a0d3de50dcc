//! `starling top`: who causes the load, and on which keys.

use std::time::Duration;

use clap::Args;

use crate::exit::Exit;
use crate::output::{Output, Style, TableCell};
use starling::Client;
use views::traffic::{Load, Rates, Traffic};

/// The options of `top`.
#[derive(Debug, Clone, Copy, Args)]
pub struct TopOptions {
    /// How many buckets, clients and keys to show at most.
    #[arg(long, value_name = "N", default_value_t = 8)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=100))]
    limit: u8,
    /// Print once, also on a terminal.
    #[arg(long)]
    once: bool,
}

/// Prints the load once, or on a terminal again and again.
pub async fn run(client: &Client, options: TopOptions, output: Output) -> anyhow::Result<Exit> {
    let collect = || Traffic::collect(client, options.limit.into());
    let mut traffic = Ok(collect().await?);
    if let Ok(traffic) = &traffic
        && (options.once || !output.is_interactive())
    {
        if output.is_json() {
            output.json(traffic)?;
        } else {
            print(traffic, output)?;
        }
        return Ok(if traffic.missing.is_empty() {
            Exit::Done
        } else {
            Exit::Degraded
        });
    }
    loop {
        output.clear_screen()?;
        match &traffic {
            Ok(traffic) => print(traffic, output)?,
            Err(error) => output.line(output.styled(Style::Error, error))?,
        }
        output.line(output.styled(Style::Dim, "Ctrl-C ends this."))?;
        tokio::time::sleep(REFRESH_EVERY).await;
        traffic = collect().await;
    }
}

fn print(traffic: &Traffic, output: Output) -> anyhow::Result<()> {
    output.line("The requests of the last 10 seconds, estimated from samples.")?;
    for node in &traffic.missing {
        let text = format!("Without those of {}: {}", node.name, node.error);
        output.paragraph(Some(Style::Warning), &text)?;
    }
    let rows = |loads: &[Load]| {
        loads
            .iter()
            .map(|load| row([load.name.clone()], load.rates))
            .collect()
    };
    table(&["NODE"], rows(&traffic.nodes), output)?;
    table(&["BUCKET"], rows(&traffic.buckets), output)?;
    table(&["CLIENT"], rows(&traffic.clients), output)?;
    let keys = traffic.keys.iter().map(|key| {
        row(
            [key.key_text(), key.bucket.clone(), key.client.clone()],
            key.rates,
        )
    });
    table(&["KEY", "BUCKET", "MOSTLY BY"], keys.collect(), output)
}

fn row(names: impl IntoIterator<Item = String>, rates: Rates) -> Vec<TableCell> {
    names
        .into_iter()
        .chain(rates.texts())
        .map(TableCell::from)
        .collect()
}

fn table(names: &[&str], rows: Vec<Vec<TableCell>>, output: Output) -> anyhow::Result<()> {
    let rates = Rates::HEADINGS.map(str::to_uppercase);
    let headings: Vec<&str> = names
        .iter()
        .copied()
        .chain(rates.iter().map(String::as_str))
        .collect();
    if !rows.is_empty() {
        output.line("")?;
        output.narrow_table(&headings, rows, names.len())?;
    }
    Ok(())
}

const REFRESH_EVERY: Duration = Duration::from_secs(2);
