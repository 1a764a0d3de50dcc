//! Changes of a map's fields, written like the commands for single keys: `incr logins 2`.

use std::str::FromStr;

use clap::{Parser, Subcommand};
use serde_bytes::ByteBuf;

use super::value_files::ValueArgs;
use super::{kind_parser_of, set};
use crate::exit::UsageError;
use crate::text::split_line;
use starling::wire::{FieldPath, Mutation};
use starling::{Kind, MapEdits};

/// A change of one field, as written in one argument of `map update`.
#[derive(Debug, Clone)]
pub struct FieldChange(ChangeCommand);

/// A mutation of a field, and the kind of the field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FieldMutation {
    kind: Kind,
    mutation: Mutation,
}

/// Removes a field of any kind, and all fields below it.
pub(super) const REMOVAL: FieldMutation = FieldMutation {
    kind: Kind::Map,
    mutation: Mutation::Delete,
};

#[derive(Debug, Clone, Parser)]
#[command(
    multicall = true,
    disable_help_flag = true,
    disable_help_subcommand = true
)]
struct ChangeLine {
    #[command(subcommand)]
    command: ChangeCommand,
}

#[derive(Debug, Clone, Subcommand)]
enum ChangeCommand {
    Put(ValueChange),
    Incr {
        field: FieldPath,
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        amount: i64,
    },
    Reset {
        field: FieldPath,
    },
    Sadd(ElementsChange),
    Srem(ElementsChange),
    #[command(subcommand)]
    Register(RegisterChange),
    #[command(subcommand)]
    Max(NumberChange),
    #[command(subcommand)]
    Min(NumberChange),
    #[command(subcommand)]
    Flag(FlagChange),
    #[command(subcommand)]
    Hll(SketchChange),
    Delete {
        field: FieldPath,
    },
}

#[derive(Debug, Clone, Subcommand)]
enum RegisterChange {
    Set(ValueChange),
}

#[derive(Debug, Clone, Subcommand)]
enum NumberChange {
    Offer {
        field: FieldPath,
        #[arg(allow_negative_numbers = true)]
        number: i64,
    },
}

#[derive(Debug, Clone, Subcommand)]
enum FlagChange {
    On(FlagField),
    Off(FlagField),
}

#[derive(Debug, Clone, Subcommand)]
enum SketchChange {
    Add {
        field: FieldPath,
        #[arg(required = true)]
        things: Vec<String>,
    },
}

#[derive(Debug, Clone, clap::Args)]
struct ValueChange {
    field: FieldPath,
    #[command(flatten)]
    value: ValueArgs,
}

#[derive(Debug, Clone, clap::Args)]
struct ElementsChange {
    field: FieldPath,
    #[arg(required = true)]
    elements: Vec<String>,
    #[arg(long, value_parser = kind_parser_of(&set::SETS), default_value = "set")]
    kind: Kind,
}

#[derive(Debug, Clone, clap::Args)]
struct FlagField {
    field: FieldPath,
    #[arg(long, value_parser = kind_parser_of(&super::flag::FLAGS), default_value = "flag")]
    kind: Kind,
}

impl FromStr for FieldChange {
    type Err = UsageError;

    fn from_str(text: &str) -> Result<Self, UsageError> {
        match ChangeLine::try_parse_from(split_line(text)?) {
            Ok(line) => Ok(Self(line.command)),
            Err(error) => {
                let why = error.to_string();
                // The first paragraph has the reason, and the usage follows.
                let reason = why
                    .trim_start_matches("error: ")
                    .lines()
                    .take_while(|line| !line.is_empty());
                let why = Vec::from_iter(reason.map(str::trim)).join(" ");
                Err(UsageError(format!(
                    "{text:?} is not a valid field change: {why}"
                )))
            }
        }
    }
}

impl FieldChange {
    /// Returns the path of the field and the mutation.
    pub(super) fn into_mutation(self) -> anyhow::Result<(FieldPath, FieldMutation)> {
        let (field, kind, mutation) = match self.0 {
            ChangeCommand::Put(put) => (put.field, Kind::Value, assign(put.value)?),
            ChangeCommand::Incr { field, amount } => {
                (field, Kind::Counter, Mutation::Increment(amount))
            }
            ChangeCommand::Reset { field } => (field, Kind::Counter, Mutation::Delete),
            ChangeCommand::Sadd(set) => (set.field, set.kind, Mutation::Add(bytes(set.elements))),
            ChangeCommand::Srem(set) => {
                (set.field, set.kind, Mutation::Remove(bytes(set.elements)))
            }
            ChangeCommand::Register(RegisterChange::Set(set)) => {
                (set.field, Kind::Register, assign(set.value)?)
            }
            ChangeCommand::Max(NumberChange::Offer { field, number }) => {
                (field, Kind::Max, Mutation::Offer(number))
            }
            ChangeCommand::Min(NumberChange::Offer { field, number }) => {
                (field, Kind::Min, Mutation::Offer(number))
            }
            ChangeCommand::Flag(FlagChange::On(flag)) => {
                (flag.field, flag.kind, Mutation::Switch(true))
            }
            ChangeCommand::Flag(FlagChange::Off(flag)) => {
                (flag.field, flag.kind, Mutation::Switch(false))
            }
            ChangeCommand::Hll(SketchChange::Add { field, things }) => {
                (field, Kind::Sketch, Mutation::Add(bytes(things)))
            }
            ChangeCommand::Delete { field } => return Ok((field, REMOVAL)),
        };
        Ok((field, FieldMutation { kind, mutation }))
    }
}

impl FieldMutation {
    /// Adds the mutation to an update of the map that the path starts in.
    pub(super) fn add_to(&self, map: &mut MapEdits<'_>, field: &FieldPath) {
        let (maps, name) = field.split();
        self.add_within(map, maps, name);
    }

    /// Descends through `maps`. The parser limits the length of a path.
    fn add_within(&self, map: &mut MapEdits<'_>, maps: &[ByteBuf], name: &[u8]) {
        match maps.split_first() {
            Some((first, rest)) => self.add_within(&mut map.map(first), rest, name),
            None => {
                map.change(name, self.kind, self.mutation.clone());
            }
        }
    }
}

fn assign(value: ValueArgs) -> anyhow::Result<Mutation> {
    Ok(Mutation::Put(ByteBuf::from(value.read()?)))
}

fn bytes(texts: Vec<String>) -> Vec<ByteBuf> {
    texts.into_iter().map(ByteBuf::from).collect()
}

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{FieldChange, FieldMutation, Kind, Mutation, bytes};
    use views::text::path_text;

    fn parse(line: &str) -> (String, (Kind, Mutation)) {
        let change = line.parse::<FieldChange>().unwrap();
        let (field, FieldMutation { kind, mutation }) = change.into_mutation().unwrap();
        (path_text(field.names()), (kind, mutation))
    }

    #[test]
    fn a_change_is_written_like_the_command_of_its_kind() {
        let two = || bytes(vec!["a b".to_owned(), "c".to_owned()]);
        let put = |value: &str| Mutation::Put(ByteBuf::from(value));
        let switch = |kind, is_on| (kind, Mutation::Switch(is_on));
        for (line, field, change) in [
            (
                "put note 'two words'",
                "note",
                (Kind::Value, put("two words")),
            ),
            (
                "incr logins",
                "logins",
                (Kind::Counter, Mutation::Increment(1)),
            ),
            (
                "incr logins -3",
                "logins",
                (Kind::Counter, Mutation::Increment(-3)),
            ),
            ("reset logins", "logins", (Kind::Counter, Mutation::Delete)),
            (
                "sadd emails 'a b' c",
                "emails",
                (Kind::Set, Mutation::Add(two())),
            ),
            (
                "srem emails 'a b' c --kind remove-set",
                "emails",
                (Kind::RemoveSet, Mutation::Remove(two())),
            ),
            (
                "register set address.city London",
                "address.city",
                (Kind::Register, put("London")),
            ),
            (
                "max offer best -7",
                "best",
                (Kind::Max, Mutation::Offer(-7)),
            ),
            (
                "min offer first 7",
                "first",
                (Kind::Min, Mutation::Offer(7)),
            ),
            ("flag on vip", "vip", switch(Kind::Flag, true)),
            (
                "flag off vip --kind disable-flag",
                "vip",
                switch(Kind::DisableFlag, false),
            ),
            (
                "hll add seen 'a b' c",
                "seen",
                (Kind::Sketch, Mutation::Add(two())),
            ),
            ("delete legacy", "legacy", (Kind::Map, Mutation::Delete)),
        ] {
            assert_eq!(parse(line), (field.to_owned(), change), "{line}");
        }
    }

    #[test]
    fn an_invalid_change_is_refused_before_anything_is_sent() {
        for wrong in [
            "",
            "get a",
            "incr",
            "incr a x",
            "sadd a",
            "sadd a b --kind list",
            "put 'a",
        ] {
            assert!(wrong.parse::<FieldChange>().is_err(), "{wrong}");
        }
        let incomplete = "incr".parse::<FieldChange>().unwrap_err();
        assert!(incomplete.to_string().contains("<FIELD>"), "{incomplete}");
    }
}
