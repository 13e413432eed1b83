//! `holdfast dump`: prints the WAL of a stopped node, one JSON object per line. `state` prints its database.
//!
//! The command is read-only and continues past corruption. Only the length of a value is printed: dumps get shared for
//! support, and values may be secrets.

mod items;
mod state;

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::Change;
use holdfast_proto::command::{self, AuthChange, Command, MemberChange, auth_change};
use holdfast_proto::etcd::authpb::User;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{Member, RequestOp, TxnRequest};
use holdfast_state::fs::{RealFs, WalFs};
use holdfast_state::wal::WalError;
use holdfast_state::wal::dump::{Content, EntryKind, Item};
use holdfast_state::{LogId, Membership, Vote};
use holdfast_store::data_dir;
use prost::Message as _;
use serde_json::{Value, json};

use self::state::StateArgs;
use crate::config::layout::Layout;
use crate::config::optional_path;

/// Print the WAL or the database of a stopped node
///
/// Changes nothing. The exit code is 1 if corruption is found. Without a subcommand, prints the WAL.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct DumpArgs {
    #[command(subcommand)]
    command: Option<DumpCommand>,
    #[command(flatten)]
    log: LogArgs,
}

#[derive(Debug, clap::Subcommand)]
enum DumpCommand {
    /// Print the WAL, oldest entry first, as one JSON object per line
    ///
    /// Corrupt regions and a torn tail have their own lines.
    Log(LogArgs),
    /// Print a summary of the database, then its content
    ///
    /// Items that cannot be decoded are printed as stored. The database contains everything up to its last flush;
    /// later entries are only in the WAL.
    State(StateArgs),
}

#[derive(Debug, clap::Args)]
struct LogArgs {
    /// The data directory of a stopped node [default: that of this machine's member, or default.etcd]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// The WAL directory, if it is not inside the data directory
    #[arg(long)]
    wal_dir: Option<String>,
    /// The first log index to print
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// The last log index to print
    #[arg(long)]
    to: Option<u64>,
}

pub(super) fn run(args: &DumpArgs) -> ExitCode {
    match &args.command {
        Some(DumpCommand::State(args)) => state::run(args),
        Some(DumpCommand::Log(args)) => dump_log(args),
        None => dump_log(&args.log),
    }
}

/// Prints the WAL to standard output. Fails if it is unreadable or corrupt.
fn dump_log(args: &LogArgs) -> ExitCode {
    let dir = Layout::find(args.data_dir.as_deref()).data_dir;
    let report = |text: &str| drop(writeln!(io::stderr(), "holdfast dump: {text}"));
    let wal_dir = args.wal_dir.as_deref().and_then(optional_path);
    let wal = match data_dir::existing_wal(&dir, wal_dir.as_deref()) {
        Ok(wal) => wal,
        Err(error) => {
            report(&error.to_string());
            return ExitCode::FAILURE;
        }
    };
    if let Some(holder) = data_dir::lock_holder(&dir) {
        report(&format!(
            "{holder} is using this data directory: its latest writes may appear torn"
        ));
    }
    let mut output = BufWriter::new(io::stdout().lock());
    let printed = print(
        &RealFs::new(wal),
        args.from..=args.to.unwrap_or(u64::MAX),
        &mut output,
    );
    match printed.and_then(|corruptions| Ok(output.flush().map(|()| corruptions)?)) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(corruptions) => {
            report(&format!(
                "found {corruptions} corrupt regions; see the lines with \"kind\":\"corruption\""
            ));
            ExitCode::FAILURE
        }
        // The reader has closed the pipe, as `head` does.
        Err(DumpError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            report(&error.to_string());
            ExitCode::FAILURE
        }
    }
}

/// An error that ends a dump early.
#[derive(Debug, thiserror::Error)]
enum DumpError {
    /// The WAL cannot be read.
    #[error("cannot read the WAL: {0}")]
    Wal(#[from] WalError),
    /// The output cannot be written.
    #[error("cannot write: {0}")]
    Output(#[from] io::Error),
}

/// Prints the entries with these indexes. If the range is unbounded, also prints all other records. Corruption and a
/// torn tail are always printed. Returns the number of corruptions.
fn print(
    dir: &dyn WalFs,
    indexes: std::ops::RangeInclusive<u64>,
    output: &mut impl Write,
) -> Result<usize, DumpError> {
    let is_full_dump =
        *indexes.start() == 0 && i64::try_from(*indexes.end()).map_or(true, |end| end == i64::MAX);
    let mut corruptions = 0;
    for item in holdfast_state::wal::dump::read(dir)? {
        let is_shown = match &item.content {
            Content::Entry { id, .. } => indexes.contains(&id.index),
            Content::Corruption { .. } | Content::Missing | Content::Unreadable(_) => {
                corruptions += 1;
                true
            }
            Content::TornTail { .. } => true,
            _ => is_full_dump,
        };
        if is_shown {
            output.write_all(line(item).as_bytes())?;
        }
    }
    Ok(corruptions)
}

/// Formats a record. Its position and kind come first, for readability.
fn line(item: Item) -> String {
    let (kind, fields) = describe(item.content);
    let (segment, offset) = (Value::from(item.segment), item.offset);
    let mut line = format!(r#"{{"segment":{segment},"offset":{offset},"kind":"{kind}""#);
    for (name, field) in fields.as_object().into_iter().flatten() {
        line.push_str(&format!(",{}:{field}", Value::from(name.as_str())));
    }
    line.push_str("}\n");
    line
}

fn describe(content: Content) -> (&'static str, Value) {
    match content {
        Content::Segment {
            format,
            cluster_id,
            member_id,
            last,
            committed,
            purged,
            vote,
        } => (
            "segment",
            json!({
                "format": format,
                "cluster_id": format!("{cluster_id:x}"),
                "member_id": format!("{member_id:x}"),
                "last": last.map(id),
                "committed": committed.map(id),
                "purged": purged.map(id),
                "vote": vote.map(vote_json),
            }),
        ),
        Content::Batch { synced } => ("batch", json!({ "synced": synced })),
        Content::Entry {
            id: LogId { term, index },
            kind,
            payload,
        } => {
            let (name, mut fields) = match kind {
                EntryKind::Blank => ("blank", json!({})),
                EntryKind::Commands => ("commands", batch(&payload)),
                EntryKind::Membership => ("membership", membership(&payload)),
            };
            fields["index"] = index.into();
            fields["term"] = term.into();
            (name, fields)
        }
        Content::Vote(vote) => ("vote", vote_json(vote)),
        Content::Truncate(after) => ("truncate", json!({ "after": after.map(id) })),
        Content::Purge(upto) => ("purge", json!({ "upto": id(upto) })),
        Content::Committed(upto) => ("committed", json!({ "upto": upto.map(id) })),
        Content::Seal => ("seal", json!({})),
        Content::Corruption { bytes, reason } => {
            ("corruption", json!({ "bytes": bytes, "reason": reason }))
        }
        Content::TornTail { bytes, reason } => {
            ("torn tail", json!({ "bytes": bytes, "reason": reason }))
        }
        Content::Missing => ("corruption", json!({ "reason": "this segment is missing" })),
        Content::Unreadable(error) => (
            "corruption",
            json!({ "reason": format!("cannot be read: {error}") }),
        ),
    }
}

fn id(id: LogId) -> Value {
    json!({ "term": id.term, "index": id.index })
}

fn vote_json(vote: Vote) -> Value {
    json!({
        "term": vote.term,
        "voted_for": vote.voted_for.map(|member| format!("{member:x}")),
        "is_committed": vote.committed,
    })
}

fn batch(payload: &[u8]) -> Value {
    match command::Batch::decode(payload) {
        Ok(batch) => json!({
            "format": batch.format,
            "feature_level": batch.feature_level,
            "leader_time_ms": batch.leader_time_ms,
            "commands": batch.commands.iter().map(command).collect::<Vec<_>>(),
        }),
        Err(error) => json!({ "undecodable": error.to_string() }),
    }
}

fn membership(payload: &[u8]) -> Value {
    let hex =
        |ids: &mut dyn Iterator<Item = &u64>| ids.map(|id| format!("{id:x}")).collect::<Vec<_>>();
    match Membership::decode(payload) {
        Ok(membership) => json!({
            "voters": membership.voters.iter().map(|set| hex(&mut set.iter())).collect::<Vec<_>>(),
            "members": hex(&mut membership.members.iter()),
        }),
        Err(error) => json!({ "undecodable": error.to_string() }),
    }
}

fn command(command: &Command) -> Value {
    let mut line = json!({
        "member": format!("{:x}", command.member_id),
        "boot": command.boot_count,
        "sequence": command.sequence,
    });
    if !command.user.is_empty() {
        line["user"] = command.user.clone().into();
        line["auth_revision"] = command.auth_revision.into();
    }
    match &command.op {
        Some(Op::Put(request)) => line["put"] = operation(&Request::RequestPut(request.clone())),
        Some(Op::NextPut(request)) => {
            line["next_put"] = operation(&Request::RequestPut(request.clone()));
        }
        Some(Op::DeleteRange(request)) => {
            line["delete_range"] = operation(&Request::RequestDeleteRange(request.clone()));
        }
        Some(Op::Txn(request)) => line["txn"] = transaction(request),
        Some(Op::Compact(request)) => {
            line["compact"] = json!({ "revision": request.revision, "physical": request.physical });
        }
        Some(Op::BumpRevision(by)) => line["bump_revision"] = json!(by),
        Some(Op::Alarm(request)) => {
            line["alarm"] = json!({
                "action": request.action().as_str_name(),
                "alarm": request.alarm().as_str_name(),
                "member": format!("{:x}", request.member_id),
            });
        }
        Some(Op::LeaseGrant(request)) => {
            line["lease_grant"] = json!({ "id": request.id, "ttl": request.ttl });
        }
        Some(Op::LeaseRevoke(request)) => line["lease_revoke"] = json!({ "id": request.id }),
        Some(Op::LeaseExpiry(expiry)) => {
            line["lease_expiry"] =
                json!({ "id": expiry.id, "term": expiry.term, "generation": expiry.generation });
        }
        Some(Op::LeaseCheckpoints(batch)) => {
            let checkpoints = batch.checkpoints.iter();
            let leases =
                checkpoints.map(|one| json!({ "id": one.id, "remaining_ttl": one.remaining_ttl }));
            line["lease_checkpoints"] =
                json!({ "term": batch.term, "leases": leases.collect::<Vec<_>>() });
        }
        Some(Op::MemberChange(MemberChange {
            change: Some(change),
        })) => line["member_change"] = member_change(change),
        Some(Op::AuthChange(AuthChange {
            change: Some(change),
        })) => line["auth_change"] = auth_change(change),
        // Never print the token hash.
        Some(Op::Authenticate(_)) => line["login"] = json!({}),
        Some(
            Op::MemberChange(MemberChange { change: None })
            | Op::AuthChange(AuthChange { change: None }),
        )
        | None => {
            line["unknown"] = true.into();
        }
    }
    line
}

/// Formats a change to users or roles, without password hashes.
fn auth_change(change: &auth_change::Change) -> Value {
    use auth_change::Change;
    let user = |user: &User| json!({ "user": String::from_utf8_lossy(&user.name) });
    let range = |role: &str, key: &[u8], range_end: &[u8]| {
        let mut line = json!({ "role": role });
        add_interval(&mut line, key, range_end);
        line
    };
    match change {
        Change::Enable(_) => json!({ "enable": {} }),
        Change::Disable(_) => json!({ "disable": {} }),
        Change::AddUser(change) => json!({ "add_user": user(change) }),
        Change::ChangePassword(change) => json!({ "change_password": user(change) }),
        Change::DeleteUser(change) => json!({ "delete_user": { "user": change.name } }),
        Change::GrantRole(change) => {
            json!({ "grant_role": { "user": change.user, "role": change.role } })
        }
        Change::RevokeRole(change) => {
            json!({ "revoke_role": { "user": change.name, "role": change.role } })
        }
        Change::AddRole(change) => json!({ "add_role": { "role": change.name } }),
        Change::DeleteRole(change) => json!({ "delete_role": { "role": change.role } }),
        Change::GrantPermission(change) => {
            let permission = change.perm.clone().unwrap_or_default();
            let mut line = range(&change.name, &permission.key, &permission.range_end);
            line["permission"] = permission.perm_type().as_str_name().into();
            json!({ "grant_permission": line })
        }
        Change::RevokePermission(change) => {
            json!({ "revoke_permission": range(&change.role, &change.key, &change.range_end) })
        }
    }
}

fn member_change(change: &Change) -> Value {
    let id = |id: u64| format!("{id:x}");
    match change {
        Change::Bootstrap(change) => {
            json!({ "bootstrap": change.members.iter().map(member).collect::<Vec<_>>() })
        }
        Change::Add(change) => json!({
            "add": change.member.as_ref().map(member),
            "max_learners": change.max_learners,
        }),
        Change::Remove(change) => json!({ "remove": id(change.id) }),
        Change::Update(change) => {
            json!({ "update": id(change.id), "peer_urls": change.peer_urls })
        }
        Change::Promote(change) => json!({ "promote": id(change.id) }),
        Change::Publish(change) => json!({
            "publish": id(change.id),
            "name": change.name,
            "client_urls": change.client_urls,
        }),
    }
}

fn member(member: &Member) -> Value {
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "is_learner": member.is_learner,
    })
}

fn operation(request: &Request) -> Value {
    let mut line = json!({});
    match request {
        Request::RequestRange(request) => {
            add_interval(&mut line, &request.key, &request.range_end);
            line["revision"] = request.revision.into();
            line["limit"] = request.limit.into();
        }
        Request::RequestPut(request) => {
            add_bytes(&mut line, "key", &request.key);
            line["value_bytes"] = request.value.len().into();
            line["lease"] = format!("{:x}", request.lease).into();
            line["ignore_value"] = request.ignore_value.into();
            line["ignore_lease"] = request.ignore_lease.into();
        }
        Request::RequestDeleteRange(request) => {
            add_interval(&mut line, &request.key, &request.range_end);
        }
        Request::RequestTxn(request) => return transaction(request),
    }
    line
}

fn transaction(request: &TxnRequest) -> Value {
    let operations = |operations: &[RequestOp]| {
        let line = |request: &Request| {
            let name = match request {
                Request::RequestRange(_) => "range",
                Request::RequestPut(_) => "put",
                Request::RequestDeleteRange(_) => "delete_range",
                Request::RequestTxn(_) => "txn",
            };
            json!({ name: operation(request) })
        };
        operations
            .iter()
            .filter_map(|operation| operation.request.as_ref())
            .map(line)
            .collect::<Vec<_>>()
    };
    let compares = request.compare.iter().map(|compare| {
        let mut line = json!({});
        add_interval(&mut line, &compare.key, &compare.range_end);
        // The comparison operand may be as secret as the value.
        line["target"] = compare.target().as_str_name().into();
        line["result"] = compare.result().as_str_name().into();
        line
    });
    json!({
        "compare": compares.collect::<Vec<_>>(),
        "success": operations(&request.success),
        "failure": operations(&request.failure),
    })
}

fn add_interval(line: &mut Value, key: &[u8], range_end: &[u8]) {
    add_bytes(line, "key", key);
    if !range_end.is_empty() {
        add_bytes(line, "range_end", range_end);
    }
}

/// Adds bytes as a string if they are printable, otherwise in base64 under `<name>_base64`.
fn add_bytes(line: &mut Value, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(char::is_control) => line[name] = text.into(),
        _ => line[format!("{name}_base64")] = STANDARD.encode(bytes).into(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest};
    use holdfast_state::wal::{Wal, WalOptions};
    use holdfast_state::{Entry, Payload};

    use super::*;
    use crate::cli;
    use crate::cli::tests::parse_command;

    #[test]
    fn dump_has_its_own_flags_and_honors_the_data_dir_variable() {
        let Ok(cli::Command::Dump(args)) = parse_command("dump --from 3") else {
            panic!("expected a dump")
        };
        assert_eq!((args.log.from, args.log.to), (3, None));
        assert_eq!(args.log.data_dir, Some(PathBuf::from("/from/variable")));
    }

    #[test]
    fn hashes_of_passwords_and_tokens_are_never_shown() {
        let user = User {
            name: "ann".into(),
            password: "secret".into(),
            ..User::default()
        };
        let change = AuthChange {
            change: Some(auth_change::Change::AddUser(user)),
        };
        let token = command::Authenticate {
            token_hash: "secret".into(),
        };
        for op in [Op::AuthChange(change), Op::Authenticate(token)] {
            let line = command(&Command {
                op: Some(op),
                ..Command::default()
            });
            assert!(!line.to_string().contains("secret"), "{line}");
        }
    }

    #[test]
    fn keys_are_shown_as_text_if_possible_and_values_are_never_shown() {
        let put = |key: &'static [u8]| PutRequest {
            key: key.into(),
            value: "secret".into(),
            ..PutRequest::default()
        };
        let nested = RequestOp {
            request: Some(Request::RequestPut(put(b"\0\xff"))),
        };
        let txn = TxnRequest {
            compare: vec![Compare {
                key: "a".into(),
                ..Compare::default()
            }],
            success: vec![nested],
            failure: vec![RequestOp {
                request: Some(Request::RequestDeleteRange(DeleteRangeRequest {
                    key: "b".into(),
                    range_end: "\0".into(),
                    ..DeleteRangeRequest::default()
                })),
            }],
        };
        let line = command(&Command {
            member_id: 0xab,
            boot_count: 2,
            sequence: 7,
            op: Some(Op::Txn(txn)),
            ..Command::default()
        });
        assert_eq!(line["member"], "ab");
        assert_eq!(line["txn"]["compare"][0]["target"], "VERSION");
        assert_eq!(line["txn"]["success"][0]["put"]["key_base64"], "AP8=");
        assert_eq!(line["txn"]["success"][0]["put"]["value_bytes"], 6);
        assert_eq!(
            line["txn"]["failure"][0]["delete_range"]["range_end_base64"],
            "AA=="
        );
        assert!(!line.to_string().contains("secret"));
    }

    fn write_wal(dir: &std::path::Path, count: u64) {
        let fs = std::sync::Arc::new(RealFs::new(dir));
        let (log, mut worker, _) = Wal::open(
            fs,
            WalOptions {
                segment_bytes: 1 << 16,
                ..WalOptions::new(1, 2)
            },
        )
        .unwrap();
        for index in 1..=count {
            let batch = command::Batch {
                format: 1,
                commands: vec![Command {
                    sequence: index,
                    op: Some(Op::Put(PutRequest {
                        key: "k".into(),
                        ..PutRequest::default()
                    })),
                    ..Command::default()
                }],
                ..command::Batch::default()
            };
            let payload = Payload::Commands(batch.encode_to_vec().into());
            log.append(
                vec![Entry {
                    id: LogId { term: 1, index },
                    payload,
                }],
                Box::new(|result| result.unwrap()),
            );
            worker.run_once();
        }
    }

    fn lines(dir: &std::path::Path, indexes: std::ops::RangeInclusive<u64>) -> (usize, Vec<Value>) {
        let mut output = Vec::new();
        let corruptions = print(&RealFs::new(dir), indexes, &mut output).unwrap();
        let text = String::from_utf8(output).unwrap();
        (
            corruptions,
            text.lines()
                .map(|line| serde_json::from_str(line).unwrap())
                .collect(),
        )
    }

    #[test]
    fn a_dump_shows_all_log_records_or_a_range_of_entries() {
        let dir = tempfile::tempdir().unwrap();
        write_wal(dir.path(), 3);
        let (corruptions, all) = lines(dir.path(), 0..=u64::MAX >> 1);
        assert_eq!(corruptions, 0);
        assert_eq!(all[0]["kind"], "segment");
        assert_eq!(
            (all[0]["cluster_id"].as_str(), all[0]["member_id"].as_str()),
            (Some("1"), Some("2"))
        );
        let commands = |lines: &[Value]| {
            let entries = lines.iter().filter(|line| line["kind"] == "commands");
            entries
                .map(|line| line["commands"][0]["sequence"].as_u64().unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(commands(&all), [1, 2, 3]);

        let (_, part) = lines(dir.path(), 2..=2);
        assert_eq!(part.len(), 1);
        assert_eq!(
            (part[0]["index"].as_u64(), part[0]["term"].as_u64()),
            (Some(2), Some(1))
        );
        assert_eq!(part[0]["commands"][0]["put"]["key"], "k");
    }

    #[test]
    fn corrupt_records_are_counted_and_printed_on_their_own_line() {
        let dir = tempfile::tempdir().unwrap();
        write_wal(dir.path(), 3);
        let (_, all) = lines(dir.path(), 0..=u64::MAX >> 1);
        let first = all.iter().find(|line| line["index"] == 1).unwrap();
        let path = dir.path().join(first["segment"].as_str().unwrap());
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[usize::try_from(first["offset"].as_u64().unwrap()).unwrap() + 20] ^= 1;
        std::fs::write(&path, bytes).unwrap();

        let (corruptions, after) = lines(dir.path(), 0..=u64::MAX >> 1);
        assert_eq!(corruptions, 1);
        assert!(
            after
                .iter()
                .any(|line| line["kind"] == "corruption" && line["offset"] == first["offset"])
        );
        assert!(
            after.iter().any(|line| line["index"] == 3),
            "entries after the corruption should be printed"
        );
    }
}
