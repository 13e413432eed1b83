//! Builds clap arguments from the node's flag table, and makes clap accept the syntax of Go's `flag` package.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::config::flags::{
    EXPERIMENTAL_PREFIX, FLAGS, Flag, Group, Support, ValueType, variable_name,
};
use crate::config::{self, Environment, syntax};

/// Returns the node's flags as arguments. Their values are validated by [`config::Config::load`].
pub(super) fn node_args() -> impl Iterator<Item = Arg> {
    // Headings appear in the order of their first argument.
    let mut flags: Vec<_> = FLAGS.iter().collect();
    flags.sort_by_key(|flag| flag.support);
    flags.into_iter().map(|flag| {
        let has_default = !matches!(flag.default, "" | "false");
        let arg = Arg::new(flag.name)
            .long(flag.name)
            .action(ArgAction::Append)
            .default_value(has_default.then_some(flag.default))
            .help(flag.help)
            .help_heading(heading(flag))
            .hide_short_help(true)
            .hide(flag.group == Group::Legacy);
        match flag.value_type {
            ValueType::Bool => boolean(arg),
            ValueType::Int(..) => arg.value_name("N"),
            ValueType::Duration => arg.value_name("DURATION"),
            ValueType::Size => arg.value_name("SIZE"),
            ValueType::Str => arg.value_name("STRING"),
            ValueType::List => arg.value_name("LIST"),
            ValueType::Choice(choices) => arg.value_name(choices.join("|")),
        }
    })
}

/// Returns the node's flags that are on the command line. The values of a repeated flag keep their order.
pub(super) fn node_values(matches: &ArgMatches) -> Vec<(&'static str, &str)> {
    let names = FLAGS.iter().map(|flag| flag.name);
    names
        .filter(|name| matches.value_source(name) == Some(ValueSource::CommandLine))
        .flat_map(|name| {
            let values = matches.get_many::<String>(name).into_iter().flatten();
            values.map(move |value| (name, value.as_str()))
        })
        .collect()
}

fn heading(flag: &Flag) -> &'static str {
    match (flag.support, flag.group) {
        (Support::Rejected, _) => "Unsupported (rejected, because ignoring them is dangerous)",
        (Support::NoEffect, _) | (_, Group::Legacy) => "Accepted without effect (logs a warning)",
        (_, Group::Member) => "Member",
        (_, Group::Holdfast) => "Holdfast only",
        (_, Group::Api) => "Kubernetes API (as in kube-apiserver)",
        (_, Group::Cluster) => "Clustering",
        (_, Group::Limits) => "Limits",
        (_, Group::Monitoring) => "Logging and metrics",
        (_, Group::Security) => "Security",
        (_, Group::Tuning) => "Tuning",
    }
}

/// Makes an argument accept `--flag` and `--flag=false`, but not `--flag false`.
fn boolean(arg: Arg) -> Arg {
    arg.value_name("BOOL")
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
}

/// Gives the `bool` and `Option<bool>` flags of a derived command and its subcommands Go's syntax.
pub(super) fn with_go_booleans(command: Command) -> Command {
    let parse = |value: &str| syntax::parse_bool(value).ok_or("expected true or false");
    let command = command.mut_args(|arg| match arg.get_action() {
        ArgAction::SetTrue => boolean(arg)
            .action(ArgAction::Set)
            .value_parser(parse)
            .default_value("false")
            .hide_default_value(true),
        _ if arg.get_value_parser().type_id() == std::any::TypeId::of::<bool>() => {
            boolean(arg).value_parser(parse)
        }
        _ => arg,
    });
    command.mut_subcommands(with_go_booleans)
}

/// Uses `ETCD_*` variables as the defaults of the flags of a command and its subcommands.
pub(super) fn with_env_defaults(command: Command, environment: &Environment) -> Command {
    let command = command.mut_args(|arg| {
        let variable = arg.get_long().map(variable_name);
        match variable.and_then(|variable| config::lookup_variable(environment, &variable)) {
            Some(value) => arg.default_value(value.to_owned()),
            None => arg,
        }
    });
    command.mut_subcommands(|subcommand| with_env_defaults(subcommand, environment))
}

/// Rewrites Go's flag syntax to `--flag=value`.
///
/// In Go, one dash is as good as two, and the argument after a non-boolean flag is its value even if it starts with a
/// dash. etcd's former `experimental-` prefix is removed, too.
pub(super) fn normalize(
    mut command: &Command,
    mut arguments: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let mut normalized = Vec::new();
    while let Some(argument) = arguments.next() {
        if argument == "--" {
            normalized.push(argument);
            normalized.extend(arguments);
            break;
        }
        let Some(flag) = argument.to_str().and_then(|word| word.strip_prefix('-')) else {
            command = command.find_subcommand(&argument).unwrap_or(command);
            normalized.push(argument);
            continue;
        };
        let flag = flag.strip_prefix('-').unwrap_or(flag);
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(OsString::from(value))),
            None => (flag, None),
        };
        let name = name.strip_prefix(EXPERIMENTAL_PREFIX).unwrap_or(name);
        let arg = command.get_arguments().find(|arg| {
            arg.get_long() == Some(name)
                || arg
                    .get_short()
                    .is_some_and(|short| name.chars().eq([short]))
        });
        normalized.push(match arg.and_then(|arg| Some((arg, arg.get_long()?))) {
            Some((arg, long)) => {
                let mut rewritten = OsString::from(format!("--{long}"));
                let value = if arg.is_require_equals_set() {
                    value
                } else {
                    value.or_else(|| arguments.next())
                };
                if let Some(value) = value {
                    rewritten.push("=");
                    rewritten.push(value);
                }
                rewritten
            }
            // `-help`, or an unknown flag, for which clap then suggests a similar one.
            None if name.len() > 1 => format!("--{flag}").into(),
            None => argument,
        });
    }
    normalized
}

/// Returns the table of `docs/reference/flags.md`, which `holdfast help --markdown` prints.
pub(super) fn markdown() -> String {
    let mut table =
        "| flag | variable | default | support | description |\n|---|---|---|---|---|\n".to_owned();
    for flag in FLAGS.iter().filter(|flag| flag.group != Group::Legacy) {
        let (name, variable) = (flag.name, variable_name(flag.name));
        let default = match flag.default {
            "" => String::new(),
            default => format!("`{default}`"),
        };
        let support = match flag.support {
            Support::Supported => "supported",
            Support::NoEffect => "no effect",
            Support::Rejected => "rejected",
        };
        // Otherwise `<name>` would be rendered as an HTML tag.
        let help = flag.help.replace('<', "\\<");
        let _ = writeln!(
            table,
            "| `--{name}` | `{variable}` | {default} | {support} | {help} |"
        );
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docs_contain_the_generated_table() {
        assert!(
            include_str!("../../../docs/reference/flags.md").contains(markdown().trim_end()),
            "copy the output of `holdfast help --markdown` into docs/reference/flags.md"
        );
    }

    #[test]
    fn markdown_has_five_cells_in_each_row() {
        let table = markdown();
        assert!(
            table.contains("| `--name` | `ETCD_NAME` | `default` | supported |"),
            "{table}"
        );
        assert!(table.contains("\\<name>.etcd"), "{table}");
        assert!(
            table.lines().all(|row| row.matches('|').count() == 6),
            "{table}"
        );
    }
}
