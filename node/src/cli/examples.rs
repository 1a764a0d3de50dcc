//! The groups of commands, with at least one example of each command.
//!
//! `starling --help`, the reference in the documentation and `\help` in the demo's shell all list
//! the commands in these groups. A command's own `--help` shows its examples.

use std::fmt::Write;
use std::str::Split;

use clap::Command;

use client_commands::output::{Output, Style};

/// A group of related commands.
#[derive(Debug)]
pub struct Group {
    /// The heading.
    pub title: &'static str,
    /// Command lines without the leading `starling`. Their first words are the group's commands.
    pub(super) examples: &'static [&'static str],
}

impl Group {
    /// Returns the names of the group's commands, in the order of their examples.
    pub fn commands(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.examples.iter().map(|line| name(line)).collect();
        names.dedup();
        names
    }

    /// Returns the examples of those commands that `definition` has.
    pub(super) fn examples_for(&self, definition: &Command) -> Vec<&'static str> {
        let examples = self.examples.iter().copied();
        examples
            .filter(|line| definition.find_subcommand(name(line)).is_some())
            .collect()
    }
}

/// Groups the commands in the help, and appends each example to the help of its command.
pub(super) fn add(command: Command) -> Command {
    let template = help_template(&command);
    let examples = GROUPS.iter().flat_map(|group| group.examples);
    examples
        .fold(command, |command, line| {
            add_to(command, line.split(' '), line)
        })
        .help_template(template)
}

/// Lists the examples that `definition` accepts by group, each with the description of its command.
pub(super) fn list(definition: &Command, output: Output) -> String {
    let mut text = String::new();
    for group in GROUPS {
        let examples = group.examples_for(definition);
        if !examples.is_empty() {
            let title = output.styled(Style::Bold, group.title);
            // Writing to a string does not fail.
            writeln!(text, "\n{title}").unwrap_or_default();
        }
        for line in examples {
            let about = output.styled(Style::Dim, about(definition, line.split(' ')));
            writeln!(text, "  {line}\n      {about}").unwrap_or_default();
        }
    }
    text
}

/// Returns the layout of `starling --help`. Clap has only one heading for all commands, so the
/// groups are part of the template. Hiding the commands instead would also remove them from the
/// manual pages.
fn help_template(definition: &Command) -> String {
    let styles = definition.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let names = GROUPS.iter().flat_map(Group::commands);
    let width = names.map(str::len).max().unwrap_or_default();
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for group in GROUPS {
        writeln!(text, "\n{header}{}:{header:#}", group.title).unwrap_or_default();
        for name in group.commands() {
            let about = about(definition, name.split(' '));
            writeln!(text, "  {literal}{name:width$}{literal:#}  {about}").unwrap_or_default();
        }
    }
    format!(
        "{text}\n`starling help COMMAND` shows the options of a command, and examples.\n\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    )
}

fn add_to(command: Command, mut words: Split<'_, char>, line: &str) -> Command {
    match words.next() {
        Some(word) if command.find_subcommand(word).is_some() => {
            command.mut_subcommand(word, |below| add_to(below, words, line))
        }
        _ => {
            let before = command.get_after_help().map(ToString::to_string);
            let before = before.unwrap_or_else(|| "Examples:".to_owned());
            command.after_help(format!("{before}\n  starling {line}"))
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

/// Returns the first word of an example.
fn name(line: &str) -> &str {
    line.split(' ').next().unwrap_or(line)
}

/// All commands. Each one is in exactly one group.
pub const GROUPS: &[Group] = &[
    Group {
        title: "Run a cluster",
        examples: &[
            "demo --nodes 5",
            "setup kv-1.example kv-2.example kv-3.example --client shop",
            "server -c kv-0.toml",
            "gateway --token-file token --read-only",
            "redis --token-file token --strong lock:",
            "redis-move check --from redis://old:6379 --password-file password",
            "redis-move copy --from redis://old:6379 --follow",
            "redis-move finish --from redis://old:6379 --wait",
            "init -c kv-0.toml --member name=kv-0,id=5f0c9a7e21b34d68,addr=10.0.0.1:7401,zone=a",
            "config example",
            "config check -c kv-0.toml",
            "cert ca",
            "cert node kv-0 kv-1 kv-2",
            "cert node kv-1 --renew",
            "cert client shop reports --days 1y",
            "cert show certs/kv-0.pem",
            "cert revoke certs/shop.pem",
        ],
    },
    Group {
        title: "Operate a cluster",
        examples: &[
            "status",
            "top",
            "shell",
            "doctor",
            "doctor --backups s3://backups/shop --bundle report.json",
            "node info kv-1",
            "node drain kv-1",
            "node acknowledge-loss",
            "ring owners users ada",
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
            "ring accept-loss --accept-data-loss",
            "inspect users ada",
            "hints list",
            "repair status --vnodes",
            "repair scrub --wait 10m",
            "repair verify",
            "access grant shop read,write carts 'shop-*'",
            "access grant dashboard monitor",
            "access revoke shop write carts",
            "access list",
            "access check shop read carts",
            "access audit",
            "access enforce",
            "access limit reports --requests 500 --bytes 5MB",
            "upgrade status",
            "upgrade finish",
        ],
    },
    Group {
        title: "Buckets",
        examples: &[
            "bucket create carts --kind map",
            "bucket create jobs --kind strong",
            "bucket create logins --kind register --key-expiry fixed --ttl 30min",
            "bucket list",
            "bucket show carts",
            "bucket shape customers",
            "bucket set sessions -w 3 --ttl 1d",
            "bucket empty sessions",
            "bucket drop sessions --accept-data-loss",
            "import packages.jsonl --bucket pkgs --kind value --key-template '{name}:{arch}'",
            "import sizes.csv --bucket sizes --kind counter --key-field section --value-field kib",
            "import carts.jsonl --bucket carts",
            "import parks.json.gz --bucket parks --kind map --records-in features --key-field id",
            "export carts --output carts.jsonl",
            "export parks --records --json-field properties.area",
        ],
    },
    Group {
        title: "Backups",
        examples: &[
            "backup create s3://backups/shop --key-file backup.key --keep-journal 25h",
            "backup list /srv/backups --max-age 26h",
            "backup verify /srv/backups --read",
            "backup prune /srv/backups --keep-last 24 --keep-daily 30",
            "backup abandon-restore carts",
            "restore /srv/backups",
            "restore /srv/backups --bucket carts --into carts-old",
            "restore /srv/backups --undo 20261227T064550.123Z --dry-run",
        ],
    },
    Group {
        title: "Keys of any kind",
        examples: &[
            "get users ada",
            "mget users ada eve",
            "delete users ada",
            "delete-range orders customer-7 --to 2026-01 --accept-data-loss",
            "delete-range messages --key-prefix acme/ --accept-data-loss",
            "expire logins 3f9a 30min --extend",
            "persist logins 3f9a",
            "scan orders customer-7 --prefix 2026-11- --reverse --limit 10",
            "keys users --limit 100",
        ],
    },
    Group {
        title: "Values",
        examples: &[
            "put users ada '{\"name\":\"Ada\"}' -w 3 --ttl 1h",
            "put names ada account-1 --if-absent",
        ],
    },
    Group {
        title: "Leases (strong)",
        examples: &["lock jobs report --ttl 30s -- ./report.sh"],
    },
    Group {
        title: "Changes (any kind)",
        examples: &[
            "watch users",
            "watch users ada --from-now",
            "watch users --cursor users.cursor --once --json",
        ],
    },
    Group {
        title: "Counters (counter, bounded-counter)",
        examples: &[
            "incr words the 2 --idempotency-key order-42",
            "reset words the",
        ],
    },
    Group {
        title: "Sets (set, grow-set, remove-set)",
        examples: &[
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
        examples: &[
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
        examples: &[
            "flag on features dark-mode",
            "flag off features dark-mode",
            "flag get features dark-mode",
        ],
    },
    Group {
        title: "Distinct counts",
        examples: &["hll add visitors today ada eve", "hll count visitors today"],
    },
    Group {
        title: "Lists",
        examples: &[
            "list push tasks ada 'buy milk' 'call eve'",
            "list insert tasks ada --at 1 'in between'",
            "list remove tasks ada --at 0",
            "list show tasks ada",
        ],
    },
    Group {
        title: "Maps (for one field, add --field to the command of its kind)",
        examples: &[
            "map update carts ada 'incr items.milk 2' 'register set city London' 'flag on gift'",
            "map get carts ada",
            "map len carts ada",
            "map scan carts ada --prefix item",
            "map remove carts ada items.milk gift",
        ],
    },
    Group {
        title: "Indexes (map)",
        examples: &[
            "index create customers address.city",
            "index create customers age --numbers",
            "index create tickets queue --name inbox --member team:text --member opened:times",
            "index create orders total --numbers --within-partition-key",
            "index list customers",
            "index drop customers age",
            "find customers address.city Paris",
            "find customers address.city --prefix Par --limit 20",
            "find customers age --from 18 --to 65 -r 3",
            "find customers age --descending --limit 20",
            "find orders total --within ada --from 100",
            "find customers age --from 65 --count 1000",
        ],
    },
    Group {
        title: "Tools",
        examples: &[
            "bench --workload put --keys 100000 --value-size 100B --concurrency 64 -r 2 -w 2",
            "completions bash",
            "man --directory /usr/local/share/man/man1",
            "version --json",
        ],
    },
];
