//! `starling index`: creates, lists and drops secondary indexes.

mod list;
mod omissions;

use clap::{Args, Subcommand};

use super::confirmation::report_change;
use super::exit::Exit;
use super::output::Output;
use starling::{Client, IndexCreation, IndexDefinition, IndexMember, IndexedValue, ValueOrder};
use views::index_path::IndexPath;

/// Create, list and drop the indexes that `find` uses.
#[derive(Debug, Clone, Subcommand)]
pub enum IndexCommand {
    /// Index a register or a set in a bucket of maps. Does nothing if the index exists.
    ///
    /// A new index is refused if it would skip values among up to 10,000 maps that are read first.
    /// The nodes index the existing maps in the background, and `index list` shows their progress.
    Create {
        /// The bucket, of kind map.
        bucket: String,
        /// The path of the field, NAME.NAME.., or its heading in an imported table. `\.` is a dot,
        /// and `\xNN` any byte.
        field: IndexPath,
        /// The name by which `find` chooses the index; the path of the field if omitted.
        #[arg(long)]
        name: Option<IndexPath>,
        /// Create the index although values do not fit its order, or are neither registers nor
        /// sets. No find returns them.
        #[arg(long)]
        skip_misfits: bool,
        /// Order the maps of each partition key separately, for ranges and prefixes in `find
        /// --within`. The index refuses other finds.
        #[arg(long)]
        within_partition_key: bool,
        /// The order or the members of the index.
        #[command(flatten)]
        value: ValueOptions,
    },
    /// List indexes, the progress of their builds, and what they omit.
    ///
    /// An index is `ready` when every owner has built it, and `building` while an owner reports a
    /// build. Otherwise its state is `unknown`: an owner has not answered or has not heard of the
    /// index, or this client lacks the right `monitor`. A find needs only r owners of each
    /// partition, so it may succeed in any state.
    ///
    /// The count of skipped values stops no find, and is approximate while owners differ.
    List {
        /// Only the indexes of this bucket.
        bucket: Option<String>,
    },
    /// Drop an index, and keep the maps. Does nothing if there is no such index.
    Drop {
        /// The bucket.
        bucket: String,
        /// The name of the index, which by default is the path of its field.
        field: IndexPath,
    },
}

/// The order or the members of a new index. The default order is text, or numbers if the bucket's
/// shape says that the field holds numbers.
#[derive(Debug, Clone, Args)]
#[group(multiple = false)]
pub struct ValueOptions {
    /// Compare the values as numbers, so that 9 comes before 10.
    #[arg(long)]
    numbers: bool,
    /// Like --numbers, also for numbers in JSON strings, such as "19.90".
    #[arg(long)]
    decimals: bool,
    /// Compare the values as instants, such as 2027-01-04 or 2027-01-04T09:30:00+01:00.
    #[arg(long)]
    times: bool,
    /// Compare this member of a JSON object. Give up to four, for a compound index. ORDER is text,
    /// numbers, decimals or times.
    #[arg(long, value_name = "PATH:ORDER", value_parser = parse_member)]
    member: Vec<IndexMember>,
}

impl From<ValueOptions> for IndexedValue {
    fn from(options: ValueOptions) -> Self {
        match options {
            ValueOptions { numbers: true, .. } => Self::Whole(ValueOrder::Numbers),
            ValueOptions { decimals: true, .. } => Self::Whole(ValueOrder::Decimals),
            ValueOptions { times: true, .. } => Self::Whole(ValueOrder::Times),
            ValueOptions { member, .. } if member.is_empty() => Self::Whole(ValueOrder::Text),
            ValueOptions { member, .. } => Self::Members(member),
        }
    }
}

fn parse_member(text: &str) -> anyhow::Result<IndexMember> {
    let member = text.rsplit_once(':');
    match member.and_then(|(path, order)| Some((path, ValueOrder::named(order)?))) {
        Some((path, order)) => Ok(IndexMember {
            path: path.parse()?,
            order,
        }),
        None => anyhow::bail!("end the path with :text, :numbers, :decimals or :times"),
    }
}

impl IndexCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        self.carry_out(client, output).await?;
        Ok(Exit::Done)
    }

    async fn carry_out(self, client: &Client, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Create {
                bucket,
                field,
                name,
                within_partition_key,
                skip_misfits,
                value,
            } => {
                let field = field.resolve(client, &bucket).await?;
                let name = match name {
                    Some(name) => Some(name.resolve(client, &bucket).await?),
                    None => None,
                };
                let mut index = IndexDefinition::new(name, field, value.into());
                if let IndexedValue::Whole(order @ ValueOrder::Text) = &mut index.value {
                    *order = (client.default_order(&bucket, &index.name, &index.field)).await?;
                }
                index.is_within_partition_key = within_partition_key;
                let what = format!("in bucket {bucket}, {index}");
                let creation = IndexCreation {
                    client,
                    bucket: &bucket,
                    index,
                    skips_misfits: skip_misfits,
                    timeout: None,
                };
                let (done, survey) = creation.run().await?;
                report_change(client, &done, &what, output)?;
                if done.is_new {
                    if let Some(note) = omissions::note(&survey) {
                        output.note(note);
                    }
                    output.note(format_args!(
                        "the nodes build it in the background: see `starling index list {bucket}`"
                    ));
                }
                Ok(())
            }
            Self::List { bucket } => list::run(client, bucket, output).await,
            Self::Drop { bucket, field } => {
                let field = field.resolve(client, &bucket).await?;
                let done = client.drop_index(&bucket, &field.to_string()).await?;
                let what = if done.is_new {
                    format!("the index {field} of bucket {bucket} is dropped")
                } else {
                    format!("bucket {bucket} has no index named {field}")
                };
                report_change(client, &done, &what, output)
            }
        }
    }
}
