//! `starling index`: creates, lists and drops secondary indexes.

mod list;

use clap::Subcommand;

use super::confirmation::{explain_older_node, report_change};
use super::exit::Exit;
use super::output::Output;
use starling::wire::FieldPath;
use starling::{Client, Error, FailureCode, Index, IndexOrder};

/// Create, list and drop the indexes that `find` uses.
#[derive(Debug, Clone, Subcommand)]
pub enum IndexCommand {
    /// Index a register or a set in a bucket of maps. Does nothing if the index exists.
    ///
    /// The nodes index the existing maps in the background, and `index list` shows their progress.
    Create {
        /// The bucket, of kind map.
        bucket: String,
        /// The path of the field, NAME.NAME.., in which `\.` is a dot and `\xNN` any byte.
        field: FieldPath,
        /// Compare the values as numbers, so that 9 comes before 10. Other values are not indexed.
        #[arg(long)]
        numbers: bool,
    },
    /// List indexes, and the progress of their builds.
    ///
    /// An index is `ready` when every owner has built it, and `building` while an owner reports a
    /// build. Otherwise its state is `unknown`: an owner has not answered or has not heard of the
    /// index, or this client lacks the right `monitor`. A find needs only r owners of each
    /// partition, so it may succeed in any state.
    List {
        /// Only the indexes of this bucket.
        bucket: Option<String>,
    },
    /// Drop an index, and keep the maps. Does nothing if the field has no index.
    Drop {
        /// The bucket.
        bucket: String,
        /// The path of the indexed field.
        field: FieldPath,
    },
}

impl IndexCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let done = self.carry_out(client, output).await;
        done.map(|()| Exit::Done).map_err(explain_older_node)
    }

    async fn carry_out(self, client: &Client, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Create {
                bucket,
                field,
                numbers,
            } => {
                let order = if numbers {
                    IndexOrder::Numbers
                } else {
                    IndexOrder::Text
                };
                let done = client
                    .create_index(&bucket, &field.to_string())
                    .order(order)
                    .await?;
                let what = format!("field {field} of bucket {bucket} has an index of {order}");
                report_change(client, &done, &what, output)?;
                if done.is_new {
                    output.note(format_args!(
                        "the nodes build it in the background: see `starling index list {bucket}`"
                    ));
                }
                Ok(())
            }
            Self::List { bucket } => list::run(client, bucket, output).await,
            Self::Drop { bucket, field } => {
                let done = client.drop_index(&bucket, &field.to_string()).await?;
                let what = if done.is_new {
                    format!("the index of field {field} in bucket {bucket} is dropped")
                } else {
                    format!("field {field} of bucket {bucket} has no index")
                };
                report_change(client, &done, &what, output)
            }
        }
    }
}

/// Returns the indexes of a bucket. A cluster with nodes of an earlier release has none.
pub(crate) async fn indexes_of(client: &Client, bucket: &str) -> Result<Vec<Index>, Error> {
    match client.indexes(bucket).await {
        Err(error) if error.code() == Some(&FailureCode::UNKNOWN_REQUEST) => Ok(Vec::new()),
        indexes => indexes,
    }
}
