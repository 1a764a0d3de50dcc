//! The page of commands: every command with its options and examples, as `--help` describes them.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::Context;
use clap::builder::PossibleValue;
use clap::{Arg, Command};

use starling_node::cli;

/// Returns the page.
pub fn page() -> anyhow::Result<String> {
    let mut all = cli::definition();
    // This gives every command its full name, and the options of all commands.
    all.build();
    let codes = all.get_after_help().context("the exit codes")?;
    let mut page = Page {
        text: format!("{INTRODUCTION}\n```text\n{codes}\n```\n"),
        explained: BTreeSet::new(),
    };
    page.shared_options(&all)?;
    for group in cli::GROUPS {
        let commands = group.commands().into_iter();
        let commands = commands.map(|name| all.find_subcommand(name).context(name));
        page.group(group.title, &commands.collect::<Result<Vec<_>, _>>()?)?;
    }
    Ok(page.text)
}

struct Page {
    text: String,
    /// Options and lists of values that the page has explained, and does not explain again.
    explained: BTreeSet<String>,
}

impl Page {
    /// Adds the options that several commands share, under their headings in `--help`.
    fn shared_options(&mut self, all: &Command) -> anyhow::Result<()> {
        let mut sections: Vec<(&str, Vec<&Arg>)> = Vec::new();
        for arg in leaves(all).into_iter().flat_map(Command::get_arguments) {
            let Some(heading) = arg.get_help_heading() else {
                continue;
            };
            match sections.iter_mut().find(|(known, _)| *known == heading) {
                Some((_, args)) if args.iter().any(|known| known.get_id() == arg.get_id()) => {}
                Some((_, args)) => args.push(arg),
                None => sections.push((heading, vec![arg])),
            }
        }
        for (heading, args) in sections {
            write!(self.text, "\n## {heading}\n\n")?;
            args.into_iter().try_for_each(|arg| self.option("", arg))?;
        }
        Ok(())
    }

    /// Adds a group of commands: first their examples, then each one with its own options.
    fn group(&mut self, heading: &str, group: &[&Command]) -> anyhow::Result<()> {
        write!(self.text, "\n## {heading}\n\n```sh\n")?;
        let commands: Vec<&Command> = group.iter().flat_map(|command| leaves(command)).collect();
        for command in &commands {
            let examples = command.get_after_help().map(ToString::to_string);
            for example in examples.unwrap_or_default().lines().skip(1) {
                writeln!(self.text, "{}", example.trim())?;
            }
        }
        write!(self.text, "```\n\n")?;
        for command in commands {
            let usage = command.clone().render_usage().to_string();
            let usage = usage.replace(" [OPTIONS]", "");
            let usage = usage.trim_start_matches("Usage: starling ");
            let about = command.get_long_about().or(command.get_about());
            let about = about.with_context(|| usage.to_owned())?.to_string();
            writeln!(self.text, "- `{usage}`: {}", sentence(&about))?;
            for arg in command
                .get_arguments()
                .filter(|arg| arg.get_help_heading().is_none())
            {
                self.option("  ", arg)?;
            }
        }
        Ok(())
    }

    /// Adds an option or an argument.
    fn option(&mut self, indent: &str, arg: &Arg) -> anyhow::Result<()> {
        let help = arg.get_help().with_context(|| arg.to_string())?.to_string();
        let id = arg.get_id().as_str();
        let is_obvious = ["help", "version"].contains(&id) || help == format!("The {id}");
        if is_obvious
            || !self
                .explained
                .insert(format!("{arg} {help} {:?}", arg.get_default_values()))
        {
            return Ok(());
        }
        let short = arg.get_short().filter(|_| arg.get_long().is_some());
        let short = short.map_or_else(String::new, |short| format!("-{short}, "));
        write!(self.text, "{indent}- `{short}{arg}`: {}", sentence(&help))?;
        let values = values(&arg.get_possible_values());
        if !values.is_empty() && self.explained.insert(values.clone()) {
            write!(self.text, " Values: {values}.")?;
        }
        if let Some(variable) = arg.get_env() {
            write!(self.text, " Variable: `{}`.", variable.display())?;
        }
        if let [default] = arg.get_default_values()
            && arg.get_action().takes_values()
            && !default.is_empty()
        {
            write!(self.text, " Default: `{}`.", default.display())?;
        }
        writeln!(self.text)?;
        Ok(())
    }
}

/// Lists the values of an option. If there are few, their meanings are added.
fn values(values: &[PossibleValue]) -> String {
    let shown = values.iter().filter(|value| !value.is_hide_set());
    let described = |value: &PossibleValue| match value.get_help() {
        Some(help) if values.len() < 5 => {
            format!(
                "`{}` ({})",
                value.get_name(),
                help.to_string().trim_end_matches('.')
            )
        }
        _ => format!("`{}`", value.get_name()),
    };
    shown.map(described).collect::<Vec<_>>().join(", ")
}

/// Joins the paragraphs of a help text, and adds the last full stop, which clap removes.
fn sentence(text: &str) -> String {
    format!("{}.", text.replace("\n\n", " ").trim_end_matches('.'))
}

/// Returns the commands that can be run: this one, or those below it.
fn leaves(command: &Command) -> Vec<&Command> {
    let below = command.get_subcommands().filter(|c| c.get_name() != "help");
    let below: Vec<&Command> = below.flat_map(leaves).collect();
    if below.is_empty() {
        vec![command]
    } else {
        below
    }
}

const INTRODUCTION: &str = "\
# Commands

`starling COMMAND --help` shows the same texts, and all options of a command. Here, options that \
several commands have are explained once: below, or at the first command that has them. Data goes \
to standard output; notes, progress and errors go to standard error. Durations are written like \
`800ms`, `30s`, `15m` or `1h30m`.
";
