//! Tests of the whole command line: what it accepts, and that its examples work.

use clap::{Command as Definition, CommandFactory};

use super::{Cli, Command, GROUPS, Group, definition};
use client_commands::text::split_line;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    let words = split_line(line).expect("quotes are closed");
    Cli::parse(["starling".to_owned()].into_iter().chain(words))
}

/// Returns a help text as a terminal of 100 columns shows it.
fn help(line: &str) -> String {
    let words = ["starling"].into_iter().chain(line.split(' '));
    let parsed = definition().term_width(100).try_get_matches_from(words);
    parsed.expect_err("it prints the help").to_string()
}

#[test]
fn the_command_line_has_no_conflicting_definitions() {
    Cli::command().debug_assert();
}

#[test]
fn the_key_of_a_row_is_not_the_key_of_a_certificate() {
    let cli = parse("--key our.key get users ada").expect("both keys have a place");
    assert_eq!(cli.global.key, Some("our.key".into()));
}

#[test]
fn options_of_all_commands_do_not_hide_the_arguments_of_any() {
    for line in [
        "get users ada --sort 1 -r 2 --local --node n1 --json",
        "get carts ada --field items.milk --kind counter",
        "put users ada Ada -w 3 --durability synced --context 00 --timeout 1s --return-value",
        "put users ada Ada --if-current --ttl 90s --show-context",
        "incr words the --operation 000000000000000000000000000000000000000000000001",
        "incr words the -5 --idempotency-key order-42 --key k.pem --cert c.pem --ca ca.pem",
        "incr carts ada -f items.milk -5",
        "sadd tags post rust kv --seed 127.0.0.1:7401 -s 127.0.0.1:7402",
        "sadd carts ada red --field colours --kind grow-set",
        "min offer lows berlin -12 --return-value",
        "list insert tasks ada --after 00ff x y",
        "list remove tasks ada 00ff 00fe",
        "list show tasks ada --reverse --limit 3 --cursor 00 -r 1",
        "inspect words the",
        "ring owners words the",
        "bucket create words --kind counter --n 3",
        "init -c a.toml --member name=n1,id=00000000000000ff,addr=127.0.0.1:7401,zone=a",
        "import a.csv --bucket b --key-template {a}:{b} --value-field c --kind value",
        "bench --workload put --value-size 1KiB --keys 10 --concurrency 1 --pids 1,2",
        "bench --workload members --elements 1000 --page-size 500 -r 1",
        "demo --nodes 3 --no-shell --job none",
        "cert client shop --admin --directory certs",
        "server -c a.toml --exit-with-parent",
        "status",
        "node info n2",
    ] {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn invalid_arguments_are_refused_before_anything_is_sent() {
    for line in [
        "get carts ada --kind counter",
        "get carts ada --field a..b",
        "list insert tasks ada x",
        "list insert tasks ada --at 1 --after 00 x",
        "list remove tasks ada",
        "list remove tasks ada nonsense",
        "map update carts ada",
        "map update carts ada 'get logins'",
        "incr words the --operation 00-1",
        "incr words the --idempotency-key x --operation \
         000000000000000000000000000000000000000000000001",
        "scan users ada --limit 0",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn every_example_is_a_valid_command() {
    for row in GROUPS.iter().flat_map(|group| group.examples) {
        if let Err(error) = parse(row) {
            panic!("{row}: {error}");
        }
    }
}

#[test]
fn every_command_has_an_example() {
    let mut commands = vec![definition()];
    while let Some(command) = commands.pop() {
        let below: Vec<Definition> = command.get_subcommands().cloned().collect();
        let has_example = command.get_after_help().is_some();
        assert!(has_example || !below.is_empty(), "{command}: no example");
        commands.extend(below);
    }
}

#[test]
fn every_command_is_in_exactly_one_group() {
    let definition = definition();
    let mut defined: Vec<&str> = definition
        .get_subcommands()
        .map(Definition::get_name)
        .collect();
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(Group::commands).collect();
    defined.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, defined);
}

#[test]
fn the_help_lists_each_command_on_one_line_under_its_group() {
    for flag in ["-h", "--help", "help"] {
        let help = help(flag);
        for group in GROUPS {
            let (_, below) = help
                .split_once(&format!("\n{}:\n", group.title))
                .expect(group.title);
            let lines: Vec<&str> = below.lines().take_while(|line| !line.is_empty()).collect();
            let names = lines
                .iter()
                .filter_map(|line| line.split_whitespace().next());
            assert_eq!(names.collect::<Vec<_>>(), group.commands());
            assert!(lines.iter().all(|line| line.len() <= 100), "{lines:#?}");
        }
        assert!(
            help.contains("--seed") && help.contains("Exit codes:"),
            "{help}"
        );
    }
}

#[test]
fn the_paragraphs_of_a_long_help_are_wrapped() {
    let help = help("bench --help");
    let (paragraphs, _) = help.split_once("Usage:").expect("a usage");
    assert!(paragraphs.lines().all(|line| line.len() <= 100), "{help}");
}

#[test]
fn an_error_shows_the_usage_of_its_command() {
    let error = parse("incr words").expect_err("the key is missing");
    let text = error.to_string();
    assert!(
        text.contains("<KEY>") && text.contains("Usage: starling incr"),
        "{text}"
    );
    assert!(matches!(
        parse("status").expect("it is a command").command,
        Command::Status(_)
    ));
}
