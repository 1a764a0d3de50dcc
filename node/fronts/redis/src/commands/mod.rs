//! Redis commands, each as a pure function of one key.

mod collections;
mod expiry;
mod lists;
mod locks;
mod moves;
mod ranges;
mod refused;
mod scans;
mod script;
mod sorted_sets;
mod strings;
mod table;
mod watch;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;

use crate::entry::{Collection, Entry, integer};
use crate::resp::Reply;
pub(crate) use locks::{LockSign, NO_REDISSON, option_for_lock};
pub(crate) use moves::decode;
use ranges::Order;
pub(crate) use refused::why_refused;
pub(crate) use scans::{ScanOptions, cursor, scan_reply};
pub(crate) use script::{Script, ScriptCache};
pub(crate) use table::{Action, Command};
use views::clock::wall;
use views::text::excerpt;
pub(crate) use watch::{Look, Watch};

/// A reply, or the error that takes its place.
pub(crate) type Outcome = Result<Reply, Reply>;
/// A command's implementation. Takes the arguments after the key, already checked against the
/// arity.
pub(crate) type Function = fn(&mut Entry, &[Bytes]) -> Outcome;

/// The part of a key that a command reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    Nothing,
    /// The key's existence, type and time to live.
    Type,
    /// The type, and the hash fields that the arguments name.
    Fields,
    /// Like `Fields`, but a value follows each name.
    Pairs,
    /// The type, and the set members that the arguments name.
    Members,
    /// Like `Members`, for a sorted set.
    Scores,
    /// Like `Scores`, but a score precedes each member, and options may come first.
    ScoredMembers,
    /// The type, and the number of entries if the key is such a collection.
    Length(Collection),
    /// The type, and the items of a list between the indexes that the arguments give.
    Items,
    /// The type and length of a list, and the positions of its first and last item.
    Ends,
    /// Like `Ends`, and the items outside of the indexes that the arguments give.
    OuterItems,
    /// The type, and the members of a sorted set between two ranks in ascending order.
    Ranks(i64, i64),
    /// The type, and the [version](Entry::version).
    Version,
    Everything,
}

/// How a command writes its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    Never,
    /// The change is correct whatever number the key holds.
    Increment,
    /// Neither the reply nor the result depends on the old value.
    Overwrite,
    /// Removes the key, and reports whether the key existed.
    Delete,
    /// Removes a range of a sorted set or a list.
    Trim,
    Change,
    /// The write or the reply depends on the old value.
    Conditional,
}

pub(crate) type Access = (Reads, Writes);

/// A command, split by its keys.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) calls: Vec<Call>,
    pub(crate) combine: Combine,
}

/// The work of a command on one key.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) key: Bytes,
    pub(crate) reads: Reads,
    pub(crate) writes: Writes,
    /// The call is a script or matches a pattern, and so may compute for long.
    pub(crate) is_slow: bool,
    work: Work,
    words: Vec<Bytes>,
}

#[derive(Debug, Clone)]
enum Work {
    Function(Function),
    Script(Script),
    Watch(Watch, Look),
}

/// How the replies for several keys combine into the command's reply.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Combine {
    Only,
    Sum,
    Array,
    /// Each key is followed by a value, and the reply is `OK`.
    Pairs,
}

impl Command {
    /// Finds the command of a request, and checks the number of its words.
    pub(crate) fn of(words: &[Bytes]) -> Result<&'static Self, Reply> {
        static BY_NAME: LazyLock<HashMap<&str, &Command>> = LazyLock::new(|| {
            Command::all()
                .map(|command| (command.name, command))
                .collect()
        });
        let name = words
            .first()
            .map(|name| upper_case(name))
            .unwrap_or_default();
        let Some(command) = BY_NAME.get(name.as_str()) else {
            return Err(refused::unknown(&name));
        };
        let wanted = usize::from(command.arity.unsigned_abs());
        let fits = words.len() == wanted || (command.arity < 0 && words.len() > wanted);
        if fits {
            Ok(command)
        } else {
            Err(Reply::wrong_arity(command.name))
        }
    }

    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        table::GROUPS.iter().flat_map(|(_, commands)| *commands)
    }

    /// Returns `None` for a command without keys.
    pub(crate) fn plan(&self, words: &[Bytes]) -> Option<Result<Plan, Reply>> {
        let call = |access, function, words: &[Bytes]| Call {
            is_slow: self.name.ends_with("SCAN"),
            ..Call::new(access, function, words)
        };
        let (calls, combine) = match self.action {
            Action::OneKey(access, function) => {
                let access = match self.name {
                    "SET" => strings::access_of_set(&words[3..]),
                    "ZADD" if sorted_sets::has_condition(&words[2..]) => {
                        (access.0, Writes::Conditional)
                    }
                    "ZRANGE" => (ranges::reads(&words[2..], Order::Ascending), access.1),
                    "ZREVRANGE" => (ranges::reads(&words[2..], Order::Descending), access.1),
                    _ => access,
                };
                (vec![call(access, function, &words[1..])], Combine::Only)
            }
            Action::EachKey(access, function, combine) => {
                let step = if let Combine::Pairs = combine { 2 } else { 1 };
                if !words[1..].len().is_multiple_of(step) {
                    return Some(Err(Reply::wrong_arity(self.name)));
                }
                (
                    words[1..]
                        .chunks(step)
                        .map(|words| call(access, function, words))
                        .collect(),
                    combine,
                )
            }
            Action::Database | Action::Connection => return None,
        };
        Some(Ok(Plan { calls, combine }))
    }
}

impl Plan {
    pub(crate) fn of_script(script: Script, key: Bytes, words: Vec<Bytes>) -> Self {
        let call = Call {
            key,
            reads: Reads::Everything,
            writes: if script.may_write {
                Writes::Conditional
            } else {
                Writes::Never
            },
            is_slow: true,
            work: Work::Script(script),
            words,
        };
        call.into()
    }
}

impl From<Call> for Plan {
    fn from(call: Call) -> Self {
        Self {
            calls: vec![call],
            combine: Combine::Only,
        }
    }
}

impl Call {
    /// Creates a call whose key is the first of `words`.
    fn new((reads, writes): Access, function: Function, words: &[Bytes]) -> Self {
        Self {
            key: words[0].clone(),
            reads,
            writes,
            is_slow: false,
            work: Work::Function(function),
            words: words[1..].to_vec(),
        }
    }

    pub(crate) fn run(&self, entry: &mut Entry) -> Reply {
        match &self.work {
            Work::Function(function) => function(entry, &self.words).unwrap_or_else(|error| error),
            Work::Script(script) => script.run(Some(&self.key), &self.words, entry),
            Work::Watch(watch, look) => watch.look(*look, entry),
        }
    }

    /// Returns the fields or members that the call [reads](Reads) by name.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Bytes> {
        let (first, step) = match self.reads {
            Reads::Pairs => (0, 2),
            Reads::ScoredMembers => ((self.words.len() + 1) % 2, 2),
            _ => (0, 1),
        };
        self.words.iter().skip(first).step_by(step)
    }

    /// Returns the first and the last index that a call on a list gives. `None` if one is no
    /// number, so that the call fails.
    pub(crate) fn indexes(&self) -> Option<(i64, i64)> {
        let index = |word: Option<&Bytes>| integer(word?).ok();
        index(self.words.first()).zip(index(self.words.last()))
    }

    /// Estimates the memory that the pending call takes.
    pub(crate) fn size(&self) -> usize {
        let words = self.words.iter().chain([&self.key]);
        CALL_OVERHEAD
            + words
                .map(|word| word.len() + size_of::<Bytes>())
                .sum::<usize>()
    }

    pub(crate) fn is_watch(&self) -> bool {
        matches!(self.work, Work::Watch(..))
    }
}

impl Combine {
    /// Combines the replies of all keys. The command fails if any key has failed.
    pub(crate) fn apply(self, mut replies: Vec<Reply>) -> Reply {
        if let Some(failure) = self.failure(&replies) {
            return failure;
        }
        match self {
            Self::Only => replies.pop().unwrap_or(Reply::Nil),
            Self::Sum => Reply::count(
                replies
                    .iter()
                    .filter(|&reply| *reply == Reply::Integer(1))
                    .count(),
            ),
            Self::Array => Reply::Array(replies),
            Self::Pairs => Reply::OK,
        }
    }

    /// Returns the command's error if a key has failed. That key's error may say that nothing was
    /// written, which need not be true of the other keys.
    fn failure(self, replies: &[Reply]) -> Option<Reply> {
        let errors = Vec::from_iter(replies.iter().filter_map(|it| Some((it, it.error_text()?))));
        let uncertain = errors
            .iter()
            .find(|(_, text)| text.starts_with(MAY_BE_APPLIED));
        let &(error, text) = uncertain.or_else(|| errors.first())?;
        let succeeded = replies.len() - errors.len();
        Some(match self {
            Self::Pairs | Self::Sum if succeeded > 0 => Reply::error(format_args!(
                "the command has succeeded for only {succeeded} of its {} keys; for another one: \
                 {text}",
                replies.len()
            )),
            _ => error.clone(),
        })
    }
}

/// Runs the calls of a key. After a refusal the entry must not be written, so that calls which
/// Redis would run atomically are never applied in part.
pub(crate) fn run_all(calls: &[Call], entry: &mut Entry) -> Result<Vec<Reply>, Reply> {
    let mut replies = Vec::with_capacity(calls.len());
    let mut listed = 0;
    for call in calls {
        let reply = call.run(entry);
        match &reply {
            Reply::Refusal(_) => return Err(reply),
            Reply::NilArray if call.is_watch() => return Ok(vec![reply; calls.len()]),
            // Replies share the bytes of a string, however often it is read.
            Reply::Bulk(_) => {}
            _ => listed += reply.size(),
        }
        if listed > Reply::MAX_SIZE {
            return Err(Reply::too_long());
        }
        replies.push(reply);
    }
    Ok(replies)
}

/// Returns the list of commands as the manual has it.
pub fn command_table() -> String {
    let rows = table::GROUPS.map(|(group, commands)| {
        let names = Vec::from_iter(commands.iter().map(|command| command.name));
        format!("| {group} | {} |\n", names.join(", "))
    });
    format!("| group | commands |\n|---|---|\n{}", rows.concat())
}

/// Answers `TIME` from the clock of this front.
pub(crate) fn time() -> Reply {
    let now = wall();
    let parts = [now.as_secs(), now.subsec_micros().into()];
    Reply::Array(parts.map(|part| Reply::text(part.to_string())).into())
}

/// Returns the indexes from `first` to `last` that exist. A negative one counts from the end.
fn indexes(first: i64, last: i64, length: usize) -> Range<usize> {
    let clamp = |index: i64, added| {
        let base = if index < 0 { length as i128 } else { 0 };
        usize::try_from(base + i128::from(index) + added).map_or(0, |index| index.min(length))
    };
    let start = clamp(first, 0);
    start..clamp(last, 1).max(start)
}

/// Returns the name of a command or an option, short and printable enough for an error message.
pub(crate) fn upper_case(word: &[u8]) -> String {
    if word.len() <= LONGEST_NAME && word.iter().all(u8::is_ascii_graphic) {
        return String::from_utf8_lossy(word).to_ascii_uppercase();
    }
    excerpt(word, LONGEST_NAME)
}

const CALL_OVERHEAD: usize = 256;
const LONGEST_NAME: usize = 32;
/// The prefix of every error after which the write may still have been applied.
pub(crate) const MAY_BE_APPLIED: &str = "ERR the command may have been applied:";

#[cfg(test)]
mod tests {
    use super::{Combine, MAY_BE_APPLIED, Reply};

    #[test]
    fn the_error_for_several_keys_claims_only_what_holds_for_all() {
        let refused = Reply::Refusal("TRYAGAIN nothing was written".to_owned());
        let uncertain = Reply::Error(format!("{MAY_BE_APPLIED} no answer"));
        assert_eq!(
            Combine::Pairs.apply(vec![refused.clone(), uncertain.clone()]),
            uncertain
        );
        let partial = Combine::Pairs.apply(vec![refused.clone(), refused, Reply::OK]);
        let expected = "ERR the command has succeeded for only 1 of its 3 keys";
        assert!(matches!(partial, Reply::Error(text) if text.starts_with(expected)));
    }
}
