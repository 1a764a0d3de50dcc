//! The shell: the commands of the command line, and in a demo a few for its nodes.
//!
//! Lines are read on a separate thread, so that the client keeps its connections alive while the
//! shell waits for input.

use std::fmt::Write;
use std::io::IsTerminal;
use std::sync::mpsc as std_mpsc;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand};
use reedline::{DefaultPrompt, DefaultPromptSegment, Reedline, Signal};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::sync::mpsc;

use super::cluster::DemoCluster;
use super::dashboard::{Dashboard, obey};
use super::packages::SECTIONS;
use super::ring_changes;
use super::word_count::WORDS;
use crate::cli::{examples, inspect, report, status};
use client_commands::bucket::BucketCommand;
use client_commands::connect::RequestOptions;
use client_commands::data::{DataCommand, KeyArgs};
use client_commands::exit::{Exit, UsageError};
use client_commands::hints::HintsCommand;
use client_commands::index::IndexCommand;
use client_commands::node::NodeCommand;
use client_commands::output::{Output, Style};
use client_commands::repair::RepairCommand;
use client_commands::ring::RingCommand;
use client_commands::text::split_line;
use starling::Client;

/// A line of the shell.
#[derive(Debug, Parser)]
#[command(
    no_binary_name = true,
    name = "",
    disable_help_flag = true,
    disable_help_subcommand = true
)]
struct ShellLine {
    #[command(flatten)]
    request: RequestOptions,
    #[command(subcommand)]
    command: ShellCommand,
}

#[derive(Debug, Subcommand)]
enum ShellCommand {
    #[command(flatten)]
    Data(Box<DataCommand>),
    /// Create and list buckets.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Create, list and drop indexes.
    #[command(subcommand)]
    Index(IndexCommand),
    /// Show every replica of a key.
    Inspect {
        #[command(flatten)]
        target: KeyArgs,
    },
    /// Show and change which nodes own data.
    #[command(subcommand)]
    Ring(RingCommand),
    /// Show what the nodes know about one of them.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Show the writes that stand-ins keep for owners that were down.
    #[command(subcommand)]
    Hints(HintsCommand),
    /// Compare the replicas of all keys, and show damage.
    #[command(subcommand)]
    Repair(RepairCommand),
    #[command(flatten)]
    Nodes(NodesCommand),
    /// Show the state of the cluster.
    #[command(name = r"\status", alias = "status")]
    Status(status::StatusOptions),
    /// Leave, and stop the nodes of a demo.
    #[command(name = r"\quit", aliases = [r"\q", "quit", "exit"])]
    Quit,
    /// Show this list.
    #[command(name = r"\help", aliases = [r"\h", r"\?", "help"])]
    Help,
}

/// A command that changes the nodes.
#[derive(Debug, Subcommand)]
enum NodesCommand {
    /// Kill a node with SIGKILL.
    #[command(name = r"\kill", alias = "kill")]
    Kill {
        /// The node's number or name.
        node: String,
    },
    /// Restart a node.
    #[command(name = r"\start", alias = "start")]
    Start {
        /// The node's number or name.
        node: String,
    },
    /// Start another node, and give it a share of the data.
    #[command(name = r"\join", alias = "join")]
    Join,
    /// Move the data of a node to the others, and stop it.
    #[command(name = r"\leave", alias = "leave")]
    Leave {
        /// The node's number or name.
        node: String,
    },
    /// Lose a node with its disk, and replace it with a new one.
    #[command(name = r"\replace", alias = "replace")]
    Replace {
        /// The node's number or name.
        node: String,
    },
}

/// What the shell of a demo can change.
pub(crate) struct Demo<'a> {
    pub(super) cluster: &'a mut DemoCluster,
    pub(super) dashboard: &'a mut Dashboard,
}

/// Reads and runs lines until `\quit`, the end of the input, or the end of the terminal.
pub(crate) async fn run(
    client: &Client,
    mut demo: Option<Demo<'_>>,
    output: Output,
) -> anyhow::Result<Exit> {
    let is_terminal = std::io::stdin().is_terminal();
    match &demo {
        Some(demo) => output.line(introduction(
            &suggestions(client, demo.cluster.len()),
            output,
        ))?,
        None if is_terminal => output.line(r"\help lists the commands, and \quit leaves.")?,
        None => {}
    }
    let _mode = TerminalMode::save();
    let (mut lines, next_line) = read_lines(if demo.is_some() { "demo" } else { "starling" });
    let mut exit = Exit::Done;
    while next_line.send(()).is_ok() {
        let line = loop {
            let control = async {
                match &mut demo {
                    Some(demo) => (demo.dashboard.next().await, &mut *demo.cluster),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                line = lines.recv() => break line,
                () = terminal_closed() => break None,
                (pressed, cluster) = control => obey(pressed, client, cluster).await,
            }
        };
        let Some(line) = line else {
            break;
        };
        let cluster = demo.as_mut().map(|demo| &mut *demo.cluster);
        match execute(&line, client, cluster, output).await {
            Ok(None) => break,
            Ok(Some(Exit::Done)) => continue,
            Ok(Some(_)) => {}
            Err(error) => report(&error, output),
        }
        // A person has seen the failure, and a script has not.
        exit = if is_terminal {
            Exit::Done
        } else {
            Exit::Failed
        };
    }
    Ok(exit)
}

/// The mode that the terminal had at the start, restored on drop. The line editor changes the mode
/// while it reads a line, and the demo may end at that moment.
struct TerminalMode(Option<Termios>);

impl TerminalMode {
    fn save() -> Self {
        Self(tcgetattr(std::io::stdin()).ok())
    }
}

impl Drop for TerminalMode {
    fn drop(&mut self) {
        if let Some(mode) = &self.0 {
            // Fails if the terminal is closed.
            tcsetattr(std::io::stdin(), OptionalActions::Now, mode).unwrap_or_default();
        }
    }
}

/// Waits until the terminal is closed. Without this, the line editor would ask it for the next key
/// forever. Never completes if the input is not a terminal.
async fn terminal_closed() {
    let was_terminal = std::io::stdin().is_terminal();
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        checks.tick().await;
        if was_terminal && !std::io::stdin().is_terminal() {
            return;
        }
    }
}

/// Parses a line. Returns `None` if it is empty, or if it asks for help, which is printed.
fn parse(line: &str, output: Output) -> anyhow::Result<Option<ShellLine>> {
    let mut words = split_line(line)?;
    // The documentation and the advice of `status` write commands with the program's name.
    if words.first().is_some_and(|word| word == "starling") {
        words.remove(0);
    }
    if words.is_empty() {
        return Ok(None);
    }
    match ShellLine::try_parse_from(words) {
        Ok(line) => Ok(Some(line)),
        Err(error) if error.use_stderr() => {
            let text = error.to_string();
            let text = text.trim_start_matches("error: ").trim_end().to_owned();
            Err(UsageError(text).into())
        }
        Err(help) => {
            output.line(help)?;
            Ok(None)
        }
    }
}

/// Runs one line. Returns `None` if the shell ends.
async fn execute(
    line: &str,
    client: &Client,
    cluster: Option<&mut DemoCluster>,
    output: Output,
) -> anyhow::Result<Option<Exit>> {
    let Some(ShellLine { request, command }) = parse(line, output)? else {
        return Ok(Some(Exit::Done));
    };
    let output = if request.json {
        output.in_json()
    } else {
        output
    };
    if !matches!(command, ShellCommand::Data(_)) {
        request.refuse_session()?;
    }
    if !matches!(command, ShellCommand::Nodes(_)) {
        // Commands pick nodes from the map. If no node answers, the command itself says so.
        tokio::time::timeout(REFRESH_WITHIN, client.refresh())
            .await
            .ok();
    }
    let exit = match command {
        ShellCommand::Data(command) => command.run(client, &request, output).await,
        ShellCommand::Bucket(command) => command.run(client, output).await,
        ShellCommand::Index(command) => command.run(client, output).await,
        ShellCommand::Inspect { target } => inspect::run(client, &target, output).await,
        ShellCommand::Ring(command) => command.run(client, output).await,
        ShellCommand::Node(command) => command.run(client, output).await,
        ShellCommand::Hints(command) => command.run(client, output).await,
        ShellCommand::Repair(command) => command.run(client, output).await,
        ShellCommand::Nodes(command) => {
            let cluster = cluster.ok_or_else(|| UsageError(NO_DEMO.to_owned()))?;
            command
                .run(client, cluster, output)
                .await
                .map(|()| Exit::Done)
        }
        ShellCommand::Status(options) => status::run(client, options, output).await,
        ShellCommand::Quit => return Ok(None),
        ShellCommand::Help => {
            let nodes = if cluster.is_some() { NODES_HELP } else { "" };
            output.line(help(nodes, output))?;
            Ok(Exit::Done)
        }
    };
    exit.map(Some)
}

impl NodesCommand {
    async fn run(
        self,
        client: &Client,
        cluster: &mut DemoCluster,
        output: Output,
    ) -> anyhow::Result<()> {
        match self {
            Self::Kill { node } => {
                let node = cluster.find(&node)?;
                cluster.kill(node).await?;
                output.line(format_args!("{} was killed", cluster.name(node)))?;
            }
            Self::Start { node } => {
                let node = cluster.find(&node)?;
                cluster.start(node).await?;
                output.line(format_args!("{} is running", cluster.name(node)))?;
            }
            Self::Join => {
                let new = ring_changes::join(client, cluster).await?;
                ring_changes::wait(client).await?;
                output.line(format_args!(
                    "{} has its share of the data",
                    cluster.name(new)
                ))?;
            }
            Self::Leave { node } => {
                let node = cluster.find(&node)?;
                let name = cluster.name(node).to_owned();
                ring_changes::leave(client, cluster.id(node)?).await?;
                ring_changes::retire(client, cluster, node).await?;
                output.line(format_args!(
                    "{name} has handed over its data, and was stopped"
                ))?;
            }
            Self::Replace { node } => {
                let lost = cluster.find(&node)?;
                let name = cluster.name(lost).to_owned();
                let new = ring_changes::replace(client, cluster, lost).await?;
                ring_changes::wait(client).await?;
                let new = cluster.name(new);
                output.line(format_args!("{new} has replaced {name}"))?;
            }
        }
        Ok(())
    }
}

/// Suggests lines to start with, each with what it shows.
fn introduction(lines: &[Suggestion], output: Output) -> String {
    let width = lines.iter().map(|(line, _)| line.len()).max().unwrap_or(0);
    let mut text = String::from("\nTry, one after the other:");
    for (line, shows) in lines {
        let shows = output.styled(Style::Dim, shows);
        // Writing to a string does not fail.
        write!(text, "\n  {line:width$}   {shows}").unwrap_or_default();
    }
    text
}

/// Lists the commands in groups, each with an example.
fn help(nodes: &str, output: Output) -> String {
    examples::list(&ShellLine::command(), output) + nodes + HELP
}

/// Starts a thread that reads a line whenever it is asked for one. It ends at the end of the input,
/// or when the sender is dropped.
fn read_lines(name: &'static str) -> (mpsc::UnboundedReceiver<String>, std_mpsc::Sender<()>) {
    let (sender, lines) = mpsc::unbounded_channel();
    let (next_line, requests) = std_mpsc::channel();
    std::thread::spawn(move || {
        let mut editor = Reedline::create();
        let prompt = DefaultPrompt::new(
            DefaultPromptSegment::Basic(name.to_owned()),
            DefaultPromptSegment::Empty,
        );
        while requests.recv().is_ok() {
            let read = match std::io::stdin().is_terminal() {
                true => editor.read_line(&prompt).ok(),
                false => std::io::stdin()
                    .lines()
                    .next()
                    .and_then(Result::ok)
                    .map(Signal::Success),
            };
            let line = match read {
                Some(Signal::Success(line)) => line,
                // Ctrl-C discards what was typed.
                Some(Signal::CtrlC) => String::new(),
                Some(_) | None => break,
            };
            if sender.send(line).is_err() {
                break;
            }
        }
    });
    (lines, next_line)
}

/// A line to type, and what it shows.
type Suggestion = (&'static str, &'static str);

/// Returns suggestions for a cluster of `nodes` nodes, with or without the data of the job.
fn suggestions(client: &Client, nodes: usize) -> Vec<Suggestion> {
    let has_bucket = |bucket: &str| client.topology().buckets().any(|b| b.name == bucket);
    let has_data = has_bucket(SECTIONS) && has_bucket(WORDS);
    choose(has_data, nodes)
}

fn choose(has_data: bool, nodes: usize) -> Vec<Suggestion> {
    let (first, while_down) = if has_data { WITH_DATA } else { WITHOUT_DATA };
    let mut lines = first.to_vec();
    // With fewer than three replicas, a write waits for the node that is down.
    if nodes >= 3 {
        lines.push((r"\kill 2", "kill n2, as kill -9 does"));
        lines.extend_from_slice(while_down);
        lines.push((
            r"\start 2",
            "restart n2, which fetches the writes that it missed",
        ));
    }
    lines.extend_from_slice(ALWAYS);
    lines
}

/// Lines to type first, and lines to type while a node is down.
type Stages = (&'static [Suggestion], &'static [Suggestion]);

const REFRESH_WITHIN: Duration = Duration::from_secs(1);

/// How often to check that the terminal is still open.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const NO_DEMO: &str = "only a demo starts and stops its nodes; nothing was done";
const NODES_HELP: &str = r"
Nodes
  \kill N   \start N   \join   \leave N   \replace N";
const HELP: &str = r#"
Shell
  \status   \help   \quit

All options of the command line work here, too. Put words with spaces in 'quotes' or "quotes"."#;
const WITH_DATA: Stages = (
    &[
        (
            "smembers sections shells",
            "a set: the packages of a section",
        ),
        (
            "find packages section shells",
            "documents, by an indexed field",
        ),
        ("get words the", "a counter: how often the word was counted"),
    ],
    &[
        ("incr words the", "the other nodes accept the write"),
        ("inspect words the", "which replicas have it"),
    ],
);
const WITHOUT_DATA: Stages = (
    &[
        (
            "bucket create carts --kind set",
            "a bucket holds keys of one kind",
        ),
        ("sadd carts ada milk bread", "add to a set"),
        ("smembers carts ada", "read it"),
    ],
    &[
        ("sadd carts ada eggs", "the other nodes accept the write"),
        ("inspect carts ada", "which replicas have it"),
    ],
);
const ALWAYS: &[Suggestion] = &[
    (r"\status", "the state of the cluster"),
    (r"\help", "all commands; \\quit ends the demo"),
];

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::{NodesCommand, Parser, ShellCommand, ShellLine, choose, help, parse};
    use crate::cli::examples::GROUPS;
    use client_commands::output::{Color, Output};
    use client_commands::text::split_line;

    #[test]
    fn the_shell_has_no_conflicting_definitions() {
        ShellLine::command().debug_assert();
    }

    #[test]
    fn lines_are_parsed_like_the_command_line() {
        let output = Output::new(false, Color::Never);
        let parse = |line: &str| parse(line, output).unwrap().unwrap().command;
        let ShellCommand::Nodes(NodesCommand::Kill { node }) = parse(r"\kill 2") else {
            panic!("it is a command for nodes");
        };
        assert_eq!(node, "2");
        assert!(matches!(
            parse("put users ada '{\"a\": 1}' -w 3"),
            ShellCommand::Data(_)
        ));
        assert!(matches!(parse("incr words the -5"), ShellCommand::Data(_)));
        assert!(matches!(
            parse("inspect words the"),
            ShellCommand::Inspect { .. }
        ));
        assert!(matches!(parse(r"\q"), ShellCommand::Quit));
        assert!(matches!(parse("starling status"), ShellCommand::Status(_)));
    }

    #[test]
    fn the_help_shows_valid_lines_with_descriptions() {
        let help = help("", Output::new(false, Color::Never));
        let shell = ShellLine::command();
        for row in GROUPS.iter().flat_map(|group| group.examples_for(&shell)) {
            let (_, behind) = help.split_once(&format!("  {row}\n")).unwrap();
            let about = behind.lines().next().unwrap();
            assert!(about.trim().len() > 10, "{row}: {about:?}");
            if let Err(error) = ShellLine::try_parse_from(split_line(row).unwrap()) {
                panic!("{row}: {error}");
            }
        }
    }

    #[test]
    fn a_kill_is_suggested_only_if_writes_still_work() {
        let kills = |nodes| {
            choose(false, nodes)
                .iter()
                .any(|(line, _)| line.starts_with(r"\kill"))
        };
        assert!(kills(3) && !kills(2) && !kills(1));
    }
}
