//! Examples, at least one for each command. A command's `--help` shows its own ones, and so
//! does the reference of commands in the documentation. `\help` in the demo's shell shows all that
//! the shell accepts, in groups.

use std::fmt::Write;
use std::str::Split;

use clap::Command;

use starling_cli::output::{Output, Style};

/// A group of related commands.
#[derive(Debug)]
pub(crate) struct Group {
    /// The heading.
    pub(crate) title: &'static str,
    /// One example for each command.
    pub(crate) rows: &'static [&'static str],
}

/// The commands that the command line and the demo's shell share.
pub(crate) const GROUPS: [Group; 10] = [
    Group {
        title: "Buckets",
        rows: &["bucket create carts --kind map", "bucket list"],
    },
    Group {
        title: "Any kind",
        rows: &[
            "get users ada",
            "mget users ada eve",
            "delete users ada",
            "scan orders customer-7 --prefix 2026-11- --reverse --limit 10",
            "keys users --limit 100",
            "inspect users ada",
            "ring owners users ada",
        ],
    },
    Group {
        title: "Values",
        rows: &["put users ada '{\"name\":\"Ada\"}' -w 3 --ttl 1h"],
    },
    Group {
        title: "Counters (counter, bounded-counter)",
        rows: &[
            "incr words the 2 --idempotency-key order-42",
            "reset words the",
        ],
    },
    Group {
        title: "Sets (set, grow-set, remove-set)",
        rows: &[
            "sadd tags post-42 rust kv",
            "srem tags post-42 kv",
            "smembers tags post-42",
            "sismember tags post-42 rust",
            "scard tags post-42",
            "sscan tags post-42 --from k --to s",
        ],
    },
    Group {
        title: "Registers and numbers",
        rows: &[
            "register set cities ada London",
            "register get cities ada",
            "max offer records jump 895",
            "max get records jump",
            "min offer lows berlin -12",
            "min get lows berlin",
        ],
    },
    Group {
        title: "Flags (flag, disable-flag)",
        rows: &[
            "flag on features dark-mode",
            "flag off features dark-mode",
            "flag get features dark-mode",
        ],
    },
    Group {
        title: "Distinct counts (hll)",
        rows: &["hll add visitors today ada eve", "hll count visitors today"],
    },
    Group {
        title: "Lists",
        rows: &[
            "list push tasks ada 'buy milk' 'call eve'",
            "list insert tasks ada --at 1 'in between'",
            "list remove tasks ada --at 0",
            "list show tasks ada",
        ],
    },
    Group {
        title: "Maps (the commands above work on a field, too: add --field NAME.NAME)",
        rows: &[
            "map update carts ada 'incr items.milk 2' 'register set city London' 'flag on gift'",
            "map get carts ada",
            "map len carts ada",
            "map scan carts ada --prefix item",
            "map remove carts ada items.milk gift",
        ],
    },
];

/// Examples of the other commands.
pub(crate) const OTHERS: &[&str] = &[
    "demo --nodes 5",
    "server -c kv-0.toml",
    "config example",
    "cert ca",
    "cert node kv-0 kv-1 kv-2",
    "cert node kv-1 --renew",
    "cert client shop",
    "cert show certs/kv-0.pem",
    "config check -c kv-0.toml",
    "init -c kv-0.toml --member name=kv-0,id=5f0c9a7e21b34d68,addr=10.0.0.1:7401,zone=a",
    "status",
    "node info kv-1",
    "node drain kv-1",
    "hints list",
    "ring join kv-3",
    "ring leave kv-0",
    "ring replace kv-1 kv-3 --apply",
    "ring remove kv-1",
    "ring weight kv-2 200",
    "ring zone kv-2 room-b",
    "ring plan",
    "ring apply",
    "ring revert",
    "ring history",
    "ring transfers --wait 1h",
    "ring pause",
    "ring resume",
    "ring limit 20MB",
    "repair status --vnodes",
    "repair scrub --wait 10m",
    "repair verify",
    "import packages.jsonl --bucket packages --kind value --key-template '{name}:{architecture}'",
    "import sizes.csv --bucket sizes --kind counter --key-field section --value-field kib",
    "import carts.jsonl --bucket carts",
    "export carts --output carts.jsonl",
    "bench --workload put --keys 100000 --value-size 100B --concurrency 64 -r 2 -w 2",
    "completions bash",
    "man --directory /usr/local/share/man/man1",
    "version --json",
];

/// Appends each example to the help of its command.
pub(crate) fn add(command: Command) -> Command {
    let shared = GROUPS.iter().flat_map(|group| group.rows);
    let rows = shared.chain(OTHERS);
    rows.fold(command, |command, row| add_to(command, row.split(' '), row))
}

/// Lists all examples by group, each with the description of its command.
pub(crate) fn list(command: &Command, output: Output) -> String {
    let mut text = String::new();
    for Group { title, rows } in &GROUPS {
        let title = output.styled(Style::Bold, title);
        // Writing to a string does not fail.
        writeln!(text, "\n{title}").unwrap_or_default();
        for row in *rows {
            let about = about(command, row.split(' '));
            let about = output.styled(Style::Dim, about);
            writeln!(text, "  {row}\n      {about}").unwrap_or_default();
        }
    }
    text
}

fn add_to(command: Command, mut words: Split<'_, char>, row: &str) -> Command {
    match words.next() {
        Some(word) if command.find_subcommand(word).is_some() => {
            command.mut_subcommand(word, |below| add_to(below, words, row))
        }
        _ => {
            let before = command.get_after_help().map(ToString::to_string);
            let before = before.unwrap_or_else(|| "Examples:".to_owned());
            command.after_help(format!("{before}\n  starling {row}"))
        }
    }
}

/// Returns the description of the command that an example shows.
fn about(command: &Command, mut words: Split<'_, char>) -> String {
    match words.next().and_then(|word| command.find_subcommand(word)) {
        Some(below) => about(below, words),
        None => command
            .get_about()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}
