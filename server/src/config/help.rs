//! The texts of `--help` and `--version`.

use std::fmt::Write as _;

use holdfast_store::version::{ETCD_VERSION, HOLDFAST_VERSION};

use super::flags::{self, Flag, Group, Standing};
use super::parse;

const INTRODUCTION: &str = "\
Holdfast keeps small, important data: keys and values in order, with history and watches.
It speaks etcd's v3 protocol. etcdctl and etcd's clients can read and write keys, run transactions,
watch, hold leases and locks, elect leaders, compact, and ask for status and health. Several members
make a cluster that keeps working if a minority fails. The resource API serves kubectl and
controllers from the same store.

Try a single node, with its data in ./default.etcd and the resource API on port 6443:
  holdfast
  kubectl --kubeconfig default.etcd/admin.kubeconfig get namespaces

Start a node for permanent use:
  holdfast --name=one --data-dir=/var/lib/holdfast \\
    --listen-client-urls=http://10.0.0.1:2379 --advertise-client-urls=http://10.0.0.1:2379

Try a cluster of three on this machine:
  holdfast dev

Other commands:
  holdfast dev              run a cluster on this machine
  holdfast kubeconfig       print what kubectl needs to reach a node's resource API
  holdfast status           show the state of each member of a cluster
  holdfast dump log         print the raft log of a stopped node, one JSON object per line
  holdfast dump state       print the database of a stopped node
  holdfast snapshot         check, restore and save snapshots, also those of etcd
  holdfast recover          make a new cluster from one member if the majority is lost for good
  holdfast help             this text
  holdfast help dev         the flags of holdfast dev
  holdfast help kubeconfig  the flags of holdfast kubeconfig
  holdfast help status      the flags of holdfast status
  holdfast help dump        the flags of holdfast dump
  holdfast help snapshot    the flags of holdfast snapshot
  holdfast help recover     the flags of holdfast recover
  holdfast help --markdown  all flags as a table in Markdown
  holdfast --version        versions

Write a flag as -flag=value, --flag=value or --flag value. A switch needs no value, but =true and
=false are allowed. Each flag can also be set by an environment variable, such as ETCD_DATA_DIR for
--data-dir. If both are given, the flag is used.
";

const SECTIONS: &[(Group, &str)] = &[
    (Group::Member, "The node"),
    (Group::Own, "Only in Holdfast"),
    (Group::Cluster, "Identity and cluster"),
    (Group::Limits, "Limits"),
    (Group::Monitoring, "Logs and metrics"),
    (Group::Security, "Security"),
    (
        Group::Api,
        "Users and rights of the resource API, as in kube-apiserver",
    ),
    (Group::Tuning, "Tuning"),
];

/// The text of `holdfast --help`.
pub(super) fn node() -> String {
    let mut text = INTRODUCTION.to_owned();
    for (group, title) in SECTIONS {
        let working: Vec<_> = of(flags::NODE, *group, Standing::Works).collect();
        if !working.is_empty() {
            let _ = write!(text, "\n{title}:\n");
            working.iter().for_each(|flag| describe(&mut text, flag));
        }
    }
    text.push_str("\nRefused for now, because ignoring them would be dangerous:\n");
    names(&mut text, Standing::NotBuilt);
    text.push_str("\nAccepted for compatibility with etcd, but without effect (a warning is logged if set):\n");
    names(&mut text, Standing::NoEffect);
    text.push_str("\nFlags that once began with --experimental- can still be written that way.\n");
    text
}

/// The text of `holdfast dump --help`.
pub(super) fn dump() -> String {
    let mut text = "\
Usage: holdfast dump log [flags]      (or without the word log)
       holdfast dump state [flags]

Both read the folder of a node that is not running, and change nothing.

log prints the raft log, oldest entry first, one JSON object per line. Damaged places and an
unfinished end have their own lines.

state prints a summary of the database, then its content: data about the database (meta), live keys
(tip), all versions of all keys (kv), and the changes in order (log). Items that cannot be decoded
are printed as they are stored. The database contains everything up to its last flush; later entries
are in the raft log.

If anything is damaged, the exit code is 1.
"
    .to_owned();
    for (title, table) in [("log", flags::DUMP), ("state", flags::DUMP_STATE)] {
        let _ = write!(text, "\nFlags of {title}:\n");
        table.iter().for_each(|flag| describe(&mut text, flag));
    }
    text
}

/// The text of `holdfast kubeconfig --help`.
pub(super) fn kubeconfig() -> String {
    let mut text = "\
Usage: holdfast kubeconfig [flags]

Prints a kubeconfig for the resource API of the node that uses this data folder. It contains the
node's address, its certificate authority, and a client certificate that may do everything.
  holdfast kubeconfig > holdfast.kubeconfig
  export KUBECONFIG=$PWD/holdfast.kubeconfig

Flags:
"
    .to_owned();
    flags::KUBECONFIG
        .iter()
        .for_each(|flag| describe(&mut text, flag));
    text
}

/// The text of `holdfast snapshot --help`.
pub(super) fn snapshot() -> String {
    let mut text = "\
Usage: holdfast snapshot status FILE [flags]
       holdfast snapshot restore FILE [flags]
       holdfast snapshot save FILE [flags]

Works with etcd's snapshot files: those that etcdctl snapshot save gets from etcd 3.4 to 3.7 or from
Holdfast, and copies of member/snap/db of a stopped etcd. etcdutl can restore Holdfast's snapshots.

holdfast snapshot status: checks a whole file and prints its hash, newest revision, live keys, size
and storage version.
"
    .to_owned();
    let mut list = |title: &str, table: &'static [Flag]| {
        text.push_str(title);
        table.iter().for_each(|flag| describe(&mut text, flag));
    };
    list("", flags::SNAPSHOT_STATUS);
    list(
        "
holdfast snapshot restore: makes a new data folder from a file. Keys, revisions, versions and the
history back to the compacted revision are those of the file; the cluster and its member are new.
Restore all members of a cluster from the same file, with the same flags except for names, folders
and addresses: the members refuse one that has different data.
",
        flags::SNAPSHOT_RESTORE,
    );
    list(
        "
holdfast snapshot save: saves a snapshot of a running member, as etcdctl does.
",
        flags::SNAPSHOT_SAVE,
    );
    text
}

/// The text of `holdfast recover --help`.
pub(super) fn recover() -> String {
    let mut text = "\
Usage: holdfast recover [flags]

Use this if a cluster has lost its majority for good, for example two machines of three. Without a
majority nothing can be written, and there is no other way out: the survivors cannot know what the
lost members did. This command makes one stopped survivor the only member of a new cluster. The
survivor keeps its data, and you can then add new members as usual.

Writes that the lost members acknowledged, but that never reached the survivor, are lost. So run the
command with --dry-run on every survivor, and recover the one with the highest last entry in the log
(compare the term first, then the index). If one of them is quarantined, this rule can be wrong, and
the command says what to do. Never start another old member with its old folder again.

The command shows what is in the folder, what it will do and what will be lost, and asks before it
changes anything. If it is killed, run it again: until then, the folder is either unchanged, or no
member can start on it. If there is nothing to recover, the command says so and changes nothing. The
exit code is 1 if it refuses.

If a majority can still be brought back, start those members instead: then nothing is lost.

Flags:
"
    .to_owned();
    flags::RECOVER
        .iter()
        .for_each(|flag| describe(&mut text, flag));
    text
}

/// The text of `holdfast status --help`.
pub(super) fn status() -> String {
    let mut text = "\
Usage: holdfast status [flags]

Asks the members of a Holdfast or etcd cluster for their state, and prints a row for each:

  NAME, ID    the member
  ENDPOINT    the address that was asked
  ROLE        leader: takes all writes; follower: has a copy of the data and votes; learner: does
              not vote yet; no answer: see ERRORS
  TERM        a number that rises with each election
  INDEX       the last entry of the raft log that, as the member knows, a majority has
  APPLIED     the last entry that is in the member's database
  LAG         how many entries the member's database is behind the leader
  SIZE        the size of the database on disk
  IN USE      the same without the space that a defragmentation would free
  ETCD        the version of etcd that the member behaves like
  HOLDFAST    the member's own version; none if it is an etcd
  LEVEL       what all members agree to use; it may rise when the last of them is upgraded
  ERRORS      alarms, and why the member does not answer

The exit code is 0 if all members answer and a majority of them knows the same leader, else 1.

Flags:
"
    .to_owned();
    flags::STATUS
        .iter()
        .for_each(|flag| describe(&mut text, flag));
    text
}

/// The text of `holdfast dev --help`.
pub(super) fn dev() -> String {
    let mut text = "\
Usage: holdfast dev [flags]
       holdfast dev restart NODE [--data-dir DIR]

Runs a cluster on this machine, to try it out or for tests. Each node is a process with its own
folder, log and ports. The screen shows the state of all nodes. Ctrl-C (or SIGTERM) stops them; the
data stays, and the next start continues with it.

If a node dies, the screen says why, and the others go on. To start a node again, press its number,
or run `holdfast dev restart n1` in another terminal; a node that still runs is stopped first. If
this program is killed, the nodes end, too.

  node   client port   peer port   folder            log
  n1     2379          2380        holdfast-dev/n1   holdfast-dev/n1.log
  n2     2389          2390        holdfast-dev/n2   holdfast-dev/n2.log
  n3     2399          2400        holdfast-dev/n3   holdfast-dev/n3.log

Flags:
"
    .to_owned();
    flags::DEV.iter().for_each(|flag| describe(&mut text, flag));
    text
}

/// The text of `holdfast --version`. Tools read the first line.
pub(super) fn version() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: none\nGo Version: none (Rust)\nGo OS/Arch: {}/{}\nHoldfast Version: {HOLDFAST_VERSION}\n",
        std::env::consts::OS,
        architecture(),
    )
}

/// The machine's architecture under Go's name.
pub(crate) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn of(
    table: &'static [Flag],
    group: Group,
    standing: Standing,
) -> impl Iterator<Item = &'static Flag> {
    table
        .iter()
        .filter(move |flag| flag.group == group && flag.standing == standing)
}

/// What a value must be, where neither the flag's kind nor its sentence says so.
fn least(flag: &Flag) -> &'static str {
    match flag.name {
        "memory-budget" => ", at least 64MiB",
        _ => "",
    }
}

fn describe(text: &mut String, flag: &Flag) {
    // The largest number stands for "no limit" and would only puzzle.
    let has_default =
        !flag.default.is_empty() && flag.default != i64::MAX.to_string() && flag.default != "false";
    let default = if has_default {
        format!(" [{}{}]", flag.default, least(flag))
    } else {
        String::new()
    };
    let _ = writeln!(text, "  --{}{default}\n      {}", flag.name, flag.help);
}

/// The names of all flags of a standing, wrapped.
fn names(text: &mut String, standing: Standing) {
    let mut line = String::from(" ");
    for flag in flags::NODE
        .iter()
        .filter(|flag| flag.standing == standing && flag.group != Group::Legacy)
    {
        if line.len() + flag.name.len() > 96 {
            let _ = writeln!(text, "{line}");
            line = String::from(" ");
        }
        let _ = write!(line, " {}", flag.name);
    }
    let _ = writeln!(text, "{line}");
}

/// The flags as a table in Markdown, for the documentation: `holdfast help --markdown`.
pub(super) fn markdown() -> String {
    let mut text = "| flag | variable | default | today | |\n|---|---|---|---|---|\n".to_owned();
    for flag in flags::NODE
        .iter()
        .filter(|flag| flag.group != Group::Legacy)
    {
        let standing = match flag.standing {
            Standing::Works => "works",
            Standing::NoEffect => "accepted, no effect",
            Standing::NotBuilt => "refused",
        };
        let default = if flag.default.is_empty() {
            String::new()
        } else {
            format!("`{}`{}", flag.default, least(flag))
        };
        let variable = parse::variable_of(flag.name);
        let _ = writeln!(
            text,
            "| `--{}` | `{variable}` | {default} | {standing} | {} |",
            flag.name,
            in_code(flag.help),
        );
    }
    text
}

/// A sentence for Markdown: words such as `<name>.etcd`, which would pass for HTML, in backticks.
fn in_code(sentence: &str) -> String {
    let word = |word: &str| {
        let bare = word.trim_end_matches([';', ',', '.']);
        if bare.contains('<') {
            format!("`{bare}`{}", &word[bare.len()..])
        } else {
            word.to_owned()
        }
    };
    sentence.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_describes_every_flag_that_works() {
        let text = node();
        for flag in flags::NODE
            .iter()
            .filter(|flag| flag.standing == Standing::Works)
        {
            assert!(
                text.contains(&format!("  --{}", flag.name)),
                "--{}",
                flag.name
            );
            assert!(text.contains(flag.help), "--{}", flag.name);
        }
    }

    #[test]
    fn help_lists_every_command_and_the_minimum_memory_budget() {
        let text = node();
        for command in [
            "dev",
            "status",
            "dump log",
            "dump state",
            "snapshot",
            "recover",
            "help",
            "help dev",
            "help status",
            "help dump",
            "help snapshot",
            "help recover",
            "help --markdown",
            "--version",
        ] {
            assert!(
                text.contains(&format!("  holdfast {command}  ")),
                "{command}"
            );
        }
        assert!(text.contains("  --memory-budget [512MiB, at least 64MiB]\n"));
    }

    #[test]
    fn help_fits_a_terminal_of_100_columns() {
        for line in [node(), dump(), snapshot(), recover(), status(), dev()]
            .iter()
            .flat_map(|text| text.lines())
        {
            assert!(line.chars().count() <= 100, "{line}");
        }
    }

    #[test]
    fn the_flags_document_matches_the_output_of_help() {
        let documentation = include_str!("../../../docs/flags.md");
        assert!(
            documentation.contains(markdown().trim_end()),
            "put what `holdfast help --markdown` prints into docs/flags.md"
        );
    }

    #[test]
    fn the_flags_document_has_five_cells_in_each_row() {
        let text = markdown();
        assert!(
            text.contains("| `--name` | `ETCD_NAME` | `default` | works |"),
            "{text}"
        );
        assert!(text.contains("; `<name>.etcd` if not given"), "{text}");
        assert!(text.contains("| `512MiB`, at least 64MiB |"), "{text}");
        let cells = |row: &str| row.matches('|').count();
        assert!(text.lines().all(|row| cells(row) == 6), "{text}");
    }

    #[test]
    fn the_first_line_of_the_version_output_is_the_etcd_version() {
        let text = version();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], "etcd Version: 3.7.1");
        assert!(lines[1].starts_with("Git SHA: "));
        assert!(lines[2].starts_with("Go Version: "));
        assert!(lines[3].starts_with("Go OS/Arch: linux/"));
        assert!(lines[4].starts_with("Holdfast Version: "));
    }
}
