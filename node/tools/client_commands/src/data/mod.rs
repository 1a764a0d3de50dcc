//! The commands that read and write data.
//!
//! A command works on a key, or with `--field` on a field of a map. The demo's shell accepts the
//! same commands and options.
//!
//! Files: `options` the common options · `target` the key or field of a command · `read`, `write`,
//! `render` run and print operations · one file for each group of commands.

mod count;
mod counter;
mod delete_range;
mod expire;
mod field_change;
mod find;
mod flag;
mod hll;
mod list;
mod map;
mod number;
mod operation;
mod options;
pub(crate) mod other_keys;
mod read;
mod register;
mod render;
mod scan;
mod session;
mod set;
mod strong;
mod target;
mod value;
mod value_files;
pub mod watch;
mod write;

use std::time::Duration;

use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::connect::RequestOptions;
use super::exit::Exit;
use super::output::Output;
use counter::CounterCommand;
use delete_range::DeleteRangeOptions;
use expire::ExpireCommand;
use find::FindOptions;
use flag::FlagCommand;
use hll::SketchCommand;
use list::ListCommand;
use map::MapCommand;
use number::NumberCommand;
pub(crate) use options::DurabilityName;
use register::RegisterCommand;
use scan::ScanCommand;
use session::SessionFile;
use set::SetCommand;
use starling::{Bucket, Client, Kind, Session};
pub use target::KeyArgs;
use value::ValueCommand;
use value_files::ValueFile;

/// Commands that read and write data.
#[derive(Debug, Clone, Subcommand)]
pub enum DataCommand {
    #[command(flatten)]
    Value(ValueCommand),
    #[command(flatten)]
    Expire(ExpireCommand),
    #[command(flatten)]
    Counter(CounterCommand),
    #[command(flatten)]
    Set(SetCommand),
    /// Read and write registers. Of two assignments, the later one wins.
    #[command(subcommand)]
    Register(RegisterCommand),
    /// Keep the largest of all offered numbers.
    #[command(subcommand)]
    Max(NumberCommand),
    /// Keep the smallest of all offered numbers.
    #[command(subcommand)]
    Min(NumberCommand),
    /// Read and switch flags.
    #[command(subcommand)]
    Flag(FlagCommand),
    /// Estimate the number of distinct elements (HyperLogLog).
    #[command(subcommand)]
    Hll(SketchCommand),
    /// Read and change ordered lists.
    #[command(subcommand)]
    List(ListCommand),
    /// Read and change maps, whose named fields can be of any kind.
    #[command(subcommand)]
    Map(MapCommand),
    #[command(flatten)]
    Scan(ScanCommand),
    /// Find the maps whose indexed field has a value, a prefix, or a value in a range.
    ///
    /// Prints the maps in the order of their values. Each line has the key, its sort key if there
    /// is one, and a line of the map, with tabs between them. Without a condition, every indexed
    /// value matches. Values are compared in the order of the index, which is text by default. A
    /// range can print a map once for each matching element of a set.
    ///
    /// Exit code 0 even if nothing matches, and 1 if a map is too large to read. Cannot be used
    /// with --session or `--scope each`.
    Find(FindOptions),
    /// Delete a range of sort keys, a partition key, or all with a prefix.
    ///
    /// This cannot be undone, and is not atomic. A key that changes while the command runs stays
    /// whole, and is printed as kept. After a failure, repeat the command: it deletes the rest, and
    /// also what was written since. Not for strong keys, grow-only sets and bounded counters.
    ///
    /// Exit code 4 if a key was kept.
    DeleteRange(DeleteRangeOptions),
}

/// What a data command runs with.
#[derive(Debug, Clone)]
struct CommandEnv {
    /// The connected client.
    client: Client,
    /// The session of `--session`, if given.
    session: Option<Session>,
    /// Time limit for each operation; the client's default if not given.
    timeout: Option<Duration>,
    /// How to print.
    output: Output,
    /// The file that takes the place of standard output for a value that is read.
    value_file: ValueFile,
}

impl CommandEnv {
    /// Returns a bucket, within the session if there is one.
    fn bucket(&self, name: &str) -> Bucket {
        match &self.session {
            Some(session) => session.bucket(name),
            None => self.client.bucket(name),
        }
    }
}

impl DataCommand {
    /// Runs the command, and prints the result.
    pub async fn run(
        self,
        client: &Client,
        request: &RequestOptions,
        output: Output,
    ) -> anyhow::Result<Exit> {
        let client = &client.applying_shapes();
        let path = request.session.as_ref();
        let file = path.map(|path| SessionFile::open(client, path));
        let file = file.transpose()?;
        let env = CommandEnv {
            client: client.clone(),
            session: file.as_ref().map(|file| file.session.clone()),
            timeout: request.timeout,
            output,
            value_file: ValueFile::default(),
        };
        let result = self.dispatch(&env).await;
        match file {
            Some(file) => file.close(result),
            None => result,
        }
    }

    async fn dispatch(self, env: &CommandEnv) -> anyhow::Result<Exit> {
        match self {
            Self::Value(command) => command.run(env).await,
            Self::Expire(command) => command.run(env).await,
            Self::Counter(command) => command.run(env).await,
            Self::Set(command) => command.run(env).await,
            Self::Register(command) => command.run(env).await,
            Self::Max(command) => command.run(env, Kind::Max).await,
            Self::Min(command) => command.run(env, Kind::Min).await,
            Self::Flag(command) => command.run(env).await,
            Self::Hll(command) => command.run(env).await,
            Self::List(command) => command.run(env).await,
            Self::Map(command) => command.run(env).await,
            Self::Scan(command) => command.run(env).await,
            Self::Find(options) => options.run(env).await,
            Self::DeleteRange(options) => options.run(env).await,
        }
    }
}

/// Returns the kind of a bucket. For an unknown bucket this is `Value`, so that the node reports
/// the error.
pub(crate) async fn kind_of(client: &Client, bucket: &str) -> Kind {
    // If no node answers, the operation itself will report that.
    let found = client.find_bucket(bucket).await.unwrap_or_default();
    found.map_or(Kind::Value, |bucket| bucket.kind)
}

/// Parses the name of a kind. `--help` lists all names.
pub(crate) fn kind_parser() -> impl TypedValueParser<Value = Kind> {
    kind_parser_of(&kinds())
}

/// Parses the name of one of these kinds.
fn kind_parser_of(kinds: &[Kind]) -> impl TypedValueParser<Value = Kind> + use<> {
    let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
    PossibleValuesParser::new(names).try_map(|name| name.parse::<Kind>())
}

/// Returns all kinds, starting with `Value`.
fn kinds() -> Vec<Kind> {
    Kind::ALL.into_iter().map(|(kind, _)| kind).collect()
}
