//! How fast an etcd v3 cluster is: somebody's own, or Holdfast beside etcd on servers that are started here.
//!
//! `wire` is a lean client. `load` lets many of them work, and `measures` has the subcommands, which say what to do and
//! put the results into a `report`. They run on a `cluster` that is there already, or on `servers` that they start.
#![allow(
    clippy::print_stdout,
    reason = "a command-line tool prints its results"
)]

mod args;
mod cluster;
mod histogram;
mod load;
mod measures;
mod process;
mod random;
mod report;
mod servers;
mod stop;
mod wire;

use std::process::ExitCode;

use anyhow::Result;

use crate::args::{Args, Command, Misuse};
use crate::measures::{
    catchup, compare, control_plane, disk, echo, failover, fanout, harness, kubernetes, operations,
    rights, scale, tls,
};
use crate::servers::guard;
use crate::stop::Stopped;

/// The generator shares the cores with the server it measures, so it takes the cheapest allocator as well.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// All commands, by what they are for.
static GROUPS: [(&str, &[Command]); 4] = [
    (
        "Measure a cluster that is there already, yours for example. The flags and ETCDCTL_* variables that lead there are\n\
         those of etcdctl. They say what they are going to do, keep to limits, and remove their keys:",
        &[fanout::COMMAND, kubernetes::COMMAND],
    ),
    ("", &operations::COMMANDS),
    (
        "Compare Holdfast with etcd on this machine, on servers that are started for it. The first two above do so with \
         --servers:",
        &[
            compare::COMMAND,
            failover::COMMAND,
            catchup::COMMAND,
            scale::COMMAND,
            tls::COMMAND,
            rights::COMMAND,
            control_plane::COMMAND,
            control_plane::objects::COMMAND,
            control_plane::access::COMMAND,
            harness::COMMAND,
        ],
    ),
    (
        "Parts of these:",
        &[load::COMMAND, echo::COMMAND, disk::COMMAND],
    ),
];

fn main() -> ExitCode {
    let mut words: Vec<String> = std::env::args().skip(1).collect();
    if words.first().is_some_and(|word| word == guard::COMMAND) {
        return ended(guard::become_program(&words[1..]));
    }
    let wants_help = |word: &String| ["help", "--help", "-h"].contains(&word.as_str());
    let is_help = words.iter().any(wants_help);
    words.retain(|word| !wants_help(word));
    let commands = GROUPS.iter().flat_map(|(_, commands)| *commands);
    let name = words.first().map_or("", String::as_str);
    let command = commands.into_iter().find(|command| command.name == name);
    match command {
        Some(command) if is_help => {
            println!(
                "usage: holdfast-bench {name} [options]\n\n{}",
                command.help.join("\n")
            );
            ExitCode::SUCCESS
        }
        Some(command) => {
            let args = Args::parse(words, command.help);
            ended(args.and_then(|args| (command.run)(&args)))
        }
        None if ["version", "--version"].contains(&name) => {
            println!("holdfast-bench {}", env!("CARGO_PKG_VERSION"));
            ExitCode::SUCCESS
        }
        None if is_help && name.is_empty() => {
            println!("{}", overview());
            ExitCode::SUCCESS
        }
        None => {
            eprintln!("{}", overview());
            if !name.is_empty() {
                eprintln!("\nholdfast-bench: there is no command `{name}`");
            }
            ExitCode::from(2)
        }
    }
}

/// All commands in a few words each.
fn overview() -> String {
    let mut text = "\
holdfast-bench measures how fast an etcd v3 cluster is, and how many watchers it can serve.

usage: holdfast-bench COMMAND [options]; its options: holdfast-bench help COMMAND
"
    .to_owned();
    for (title, commands) in &GROUPS {
        if !title.is_empty() {
            text += &format!("\n{title}\n");
        }
        for command in *commands {
            text += &format!("  {:<14}{}\n", command.name, command.about);
        }
    }
    text + "\n\
        A first look, in a minute:\n  \
        holdfast-bench fanout --watchers 10,100,1000 --patterns prefix --html fanout.html"
}

fn ended(outcome: Result<()>) -> ExitCode {
    let Err(error) = outcome else {
        return ExitCode::SUCCESS;
    };
    eprintln!("holdfast-bench: {error:#}");
    let is_interrupt = error
        .downcast_ref::<Stopped>()
        .is_some_and(Stopped::is_interrupt);
    ExitCode::from(match is_interrupt {
        true => 130,
        false if error.is::<Misuse>() => 2,
        false => 1,
    })
}
