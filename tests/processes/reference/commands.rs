//! The page of commands: the options that they share, and every command with its examples and the
//! names of its own options.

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
    let mut page = format!("{INTRODUCTION}\n```text\n{codes}\n```\n");
    add_shared_options(&mut page, &all)?;
    for group in cli::GROUPS {
        let commands = group.commands().into_iter();
        let commands = commands.map(|name| all.find_subcommand(name).context(name));
        let commands = commands.collect::<Result<Vec<_>, _>>()?;
        add_group(&mut page, group.title, &commands)?;
    }
    Ok(page)
}

/// Adds the options that several commands share, under their headings in `--help`.
fn add_shared_options(page: &mut String, all: &Command) -> anyhow::Result<()> {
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
        write!(page, "\n## {heading}\n\n")?;
        for arg in args.into_iter().filter(|arg| !is_obvious(arg)) {
            add_option(page, arg)?;
        }
    }
    Ok(())
}

/// Adds a group of commands: first their examples, then each one with its own options.
fn add_group(page: &mut String, heading: &str, group: &[&Command]) -> anyhow::Result<()> {
    write!(page, "\n## {heading}\n\n```sh\n")?;
    let commands: Vec<&Command> = group.iter().flat_map(|command| leaves(command)).collect();
    for command in &commands {
        let examples = command.get_after_help().map(ToString::to_string);
        for example in examples.unwrap_or_default().lines().skip(1) {
            writeln!(page, "{}", example.trim())?;
        }
    }
    write!(page, "```\n\n")?;
    for command in commands {
        let usage = command.clone().render_usage().to_string();
        let usage = usage.replace(" [OPTIONS]", "");
        let usage = usage.trim_start_matches("Usage: starling ");
        let about = command.get_about();
        let about = about.with_context(|| usage.to_owned())?.to_string();
        writeln!(page, "- `{usage}`: {}", sentence(&about))?;
        let options = own_options(command);
        if !options.is_empty() {
            writeln!(page, "  - {}", options.join(", "))?;
        }
    }
    Ok(())
}

/// Returns the options that a command has beside its usage and the shared ones.
fn own_options(command: &Command) -> Vec<String> {
    let is_own = |arg: &&Arg| arg.get_help_heading().is_none() && !arg.is_required_set();
    let with_default = |arg: &Arg| {
        let default = default_of(arg).map(|default| format!("={default}"));
        let name = arg.get_long()?;
        Some(format!("`--{name}{}`", default.unwrap_or_default()))
    };
    let options = command.get_arguments().filter(is_own);
    let options = options.filter(|arg| !is_obvious(arg) && !arg.is_hide_set());
    options.filter_map(with_default).collect()
}

/// Adds an option with its explanation.
fn add_option(page: &mut String, arg: &Arg) -> anyhow::Result<()> {
    let help = arg.get_help().with_context(|| arg.to_string())?.to_string();
    let short = arg.get_short().filter(|_| arg.get_long().is_some());
    let short = short.map_or_else(String::new, |short| format!("-{short}, "));
    write!(page, "- `{short}{arg}`: {}", sentence(&help))?;
    let values = values(&arg.get_possible_values());
    if !values.is_empty() {
        write!(page, " Values: {values}.")?;
    }
    if let Some(variable) = arg.get_env() {
        write!(page, " Variable: `{}`.", variable.display())?;
    }
    if let Some(default) = default_of(arg) {
        write!(page, " Default: `{default}`.")?;
    }
    Ok(writeln!(page)?)
}

fn is_obvious(arg: &Arg) -> bool {
    ["help", "version"].contains(&arg.get_id().as_str())
}

fn default_of(arg: &Arg) -> Option<String> {
    match arg.get_default_values() {
        [default] if arg.get_action().takes_values() && !default.is_empty() => {
            Some(default.display().to_string())
        }
        _ => None,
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

This page explains the options that many commands share. Under each command, it lists the others \
with their defaults; `starling COMMAND --help` has the details. Data goes to standard output; \
notes, progress and errors go to standard error. Durations are written like `800ms`, `30s`, `15m` \
or `1h30m`.
";
