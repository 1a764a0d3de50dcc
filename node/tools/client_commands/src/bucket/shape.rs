//! `bucket shape`: shows, replaces or removes the shape of a bucket's documents.

use anyhow::{Context, bail};
use clap::Args;

use crate::confirmation::report_change;
use crate::output::Output;
use starling::{Client, Shape};

/// The options of `bucket shape`.
#[derive(Debug, Clone, Args)]
pub struct ShapeOptions {
    /// The bucket, of kind map.
    name: String,
    /// Replace the shape by the one in this file.
    #[arg(long, value_name = "FILE", value_parser = read_shape)]
    replace: Option<Shape>,
    /// Remove the shape.
    #[arg(long, conflicts_with = "replace")]
    remove: bool,
}

impl ShapeOptions {
    pub(super) async fn run(self, client: &Client, output: Output) -> anyhow::Result<()> {
        let name = &self.name;
        if self.remove || self.replace.is_some() {
            let done = client.replace_shape(name, self.replace.as_ref()).await?;
            let shape = if self.remove { "no" } else { "the new" };
            let what = format!("bucket {name} has {shape} shape");
            return report_change(client, &done, &what, output);
        }
        let Some(shape) = client.shape(name).await? else {
            bail!(
                "bucket {name} has no shape: `starling bucket shape --help` shows how to give one"
            );
        };
        let json: serde_json::Value = shape.to_string().parse()?;
        Ok(output.json(&json)?)
    }
}

pub(crate) fn read_shape(file: &str) -> anyhow::Result<Shape> {
    let bytes = std::fs::read(file).context("the file of the shape cannot be read")?;
    Ok(encoding_rs::UTF_8.decode(&bytes).0.parse()?)
}

/// Unites the shape of a bucket with the one that an option names.
pub(crate) async fn declare(
    client: &Client,
    bucket: &str,
    shape: &Shape,
    output: Output,
) -> anyhow::Result<()> {
    let conflict = client.unite_shape(bucket, shape).await;
    let failed = || format!("bucket {bucket} exists, but may lack the shape");
    if let Some(conflict) = conflict.with_context(failed)? {
        output.note(format_args!("warning: {conflict}"));
    }
    Ok(())
}
