//! Formats the output of `holdfast dump state`.

use std::io::Write;

use holdfast_state::backup::dump;
use holdfast_state::backup::dump::{Filter, Item, Summary};
use holdfast_state::engine::rocks::RocksEngine;
use holdfast_state::schema;
use holdfast_state::schema::{ColumnFamily, Op};
use holdfast_state::types::record::Fields;
use serde_json::{Value, json};

use super::state::StateArgs;
use super::{DumpError, add_bytes, member};

/// The column families in print order, from smallest to largest.
const FAMILIES: [ColumnFamily; 4] = [
    ColumnFamily::Meta,
    ColumnFamily::Index,
    ColumnFamily::Kv,
    ColumnFamily::Changelog,
];

/// Prints a database line by line.
pub(super) struct Printer<'a, W> {
    engine: &'a RocksEngine,
    args: &'a StateArgs,
    output: &'a mut W,
    corruptions: usize,
}

impl<'a, W: Write> Printer<'a, W> {
    pub(super) fn new(engine: &'a RocksEngine, args: &'a StateArgs, output: &'a mut W) -> Self {
        Self {
            engine,
            args,
            output,
            corruptions: 0,
        }
    }

    /// Prints the selected items. Returns the number of corruptions found.
    pub(super) fn print(mut self) -> Result<usize, DumpError> {
        let wanted = self.args.family.as_str();
        let families = FAMILIES
            .into_iter()
            .filter(|family| wanted == "all" || wanted == schema::name(*family));
        self.summary()?;
        if self.args.limit != Some(0) {
            for family in families {
                self.items(family)?;
            }
        }
        Ok(self.corruptions)
    }

    fn summary(&mut self) -> Result<(), DumpError> {
        match dump::summary(self.engine) {
            Ok(summary) => {
                let fields = self.summary_fields(&summary);
                self.print_line("summary", fields)?;
            }
            Err(error) => self.print_corruption(
                "summary",
                json!({"reason": holdfast_api::error_chain(&error)}),
            )?,
        }
        match dump::live_keys(self.engine) {
            Ok(count) => self.print_line("live keys", json!({ "count": count }))?,
            Err(error) => self.print_corruption(
                "live keys",
                json!({"reason": holdfast_api::error_chain(&error)}),
            )?,
        }
        for family in FAMILIES {
            let (bytes, items) = self.engine.family_size(family);
            let fields = json!({
                "family": schema::name(family),
                "file_bytes": bytes,
                "items_estimated": items,
            });
            self.print_line("size", fields)?;
        }
        Ok(())
    }

    fn summary_fields(&self, summary: &Summary) -> Value {
        let mut fields = json!({ "feature_level": summary.feature_level });
        if let Some(state) = &summary.state {
            let id = |id: holdfast_state::LogId| json!({ "term": id.term, "index": id.index });
            let membership = &state.membership.membership;
            let hex = |member: &u64| format!("{member:x}");
            fields["applied"] = id(state.applied);
            fields["revision"] = state.revision.into();
            fields["compact_revision"] = state.compact_revision.into();
            fields["retained_revision"] = state.retained_revision.into();
            fields["members"] = membership.members.iter().map(hex).collect();
            fields["later_entries"] = format!(
                "holdfast dump log --from={}",
                state.applied.index.saturating_add(1)
            )
            .into();
        }
        let alarms = summary.alarms.list(0);
        if !alarms.is_empty() {
            let alarm = |alarm: &holdfast_proto::etcd::etcdserverpb::AlarmMember| json!({ "alarm": alarm.alarm().as_str_name(), "member": format!("{:x}", alarm.member_id) });
            fields["alarms"] = alarms.iter().map(alarm).collect();
        }
        let members = &summary.members;
        if !members.is_empty() {
            fields["member_table"] = json!({
                "version": members.version(),
                "members": members.iter().map(member).collect::<Vec<_>>(),
                "removed": members.removed().map(|id| format!("{id:x}")).collect::<Vec<_>>(),
            });
        }
        fields
    }

    fn items(&mut self, family: ColumnFamily) -> Result<(), DumpError> {
        let filter = Filter {
            prefix: self.args.prefix.as_deref().unwrap_or_default().as_bytes(),
            from_revision: self.args.from_revision,
        };
        let mut remaining = self.args.limit.unwrap_or(u64::MAX);
        let mut output = Ok(());
        let read = dump::items(self.engine, family, &filter, &mut |item| {
            output = match &item {
                Item::Corrupt { key, value, error } => {
                    let mut fields = json!({ "reason": holdfast_api::error_chain(error) });
                    add_bytes(&mut fields, "stored_key", key);
                    fields["stored_value_hex"] = hex(value).into();
                    self.print_corruption(schema::name(family), fields)
                }
                item => {
                    let fields = self.fields(item);
                    self.print_line(schema::name(family), fields)
                }
            };
            remaining -= 1;
            output.is_ok() && remaining > 0
        });
        output?;
        if let Err(error) = read {
            // The engine cannot continue a scan after a read error.
            let fields = json!({ "reason": holdfast_api::error_chain(&error), "note": "the rest of this column family was not read" });
            self.print_corruption(schema::name(family), fields)?;
        }
        Ok(())
    }

    fn fields(&self, item: &Item<'_>) -> Value {
        let mut line = json!({});
        match item {
            Item::Revision {
                op,
                sub,
                superseded,
                fields,
            } => {
                add_bytes(&mut line, "key", fields.key);
                line["revision"] = fields.mod_revision.into();
                line["sub"] = (*sub).into();
                line["op"] = name(*op).into();
                if *superseded {
                    line["superseded"] = true.into();
                }
                if *op == Op::Put {
                    add_kv_metadata(&mut line, fields);
                    self.add_value(&mut line, fields.value);
                }
            }
            Item::Live { fields, value_len } => {
                add_bytes(&mut line, "key", fields.key);
                line["revision"] = fields.mod_revision.into();
                add_kv_metadata(&mut line, fields);
                line["value_bytes"] = (*value_len).into();
            }
            Item::Change {
                revision,
                sub,
                op,
                key,
            } => {
                add_bytes(&mut line, "key", key);
                line["revision"] = (*revision).into();
                line["sub"] = (*sub).into();
                line["op"] = name(*op).into();
            }
            Item::Meta { name, value } => {
                add_bytes(&mut line, "name", name);
                // User records contain password hashes, and dumps get shared.
                if name.starts_with(b"etcd/authUsers/") {
                    line["value_bytes"] = value.len().into();
                } else {
                    line["value_hex"] = hex(value).into();
                }
            }
            // The caller prints these.
            Item::Corrupt { .. } => {}
        }
        line
    }

    fn add_value(&self, line: &mut Value, value: &[u8]) {
        line["value_bytes"] = value.len().into();
        if self.args.values {
            add_bytes(line, "value", value);
        }
    }

    fn print_corruption(&mut self, kind: &str, mut fields: Value) -> Result<(), DumpError> {
        self.corruptions += 1;
        fields["corrupt"] = true.into();
        self.print_line(kind, fields)
    }

    /// Prints one line: the kind, then the key, then the other fields.
    fn print_line(&mut self, kind: &str, fields: Value) -> Result<(), DumpError> {
        let fields = fields.as_object().into_iter().flatten();
        let (first, rest): (Vec<_>, Vec<_>) =
            fields.partition(|(name, _)| ["key", "key_base64", "name"].contains(&name.as_str()));
        let fields = first.into_iter().chain(rest);
        let mut line = String::new();
        if self.args.json {
            line = json!({ "kind": kind }).to_string();
            line.pop();
            for (name, field) in fields {
                line.push_str(&format!(",{}:{field}", Value::from(name.as_str())));
            }
            line.push('}');
        } else {
            line.push_str(kind);
            for (name, field) in fields {
                line.push_str(&match field {
                    Value::Bool(true) => format!("  {name}"),
                    field => format!("  {name} {field}"),
                });
            }
        }
        line.push('\n');
        Ok(self.output.write_all(line.as_bytes())?)
    }
}

fn name(op: Op) -> &'static str {
    match op {
        Op::Put => "put",
        Op::Delete => "delete",
    }
}

fn add_kv_metadata(line: &mut Value, fields: &Fields<'_>) {
    line["create_revision"] = fields.create_revision.into();
    line["version"] = fields.version.into();
    if fields.lease != 0 {
        line["lease"] = format!("{:x}", fields.lease).into();
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
