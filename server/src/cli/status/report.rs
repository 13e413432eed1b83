//! Combines the responses of all endpoints into a report.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_etcd::parse_storage_version;
use holdfast_proto::etcd::etcdserverpb::{Member, StatusResponse};
use serde_json::{Value, json};

use crate::cli::format::{Align, format_bytes, table};
use crate::probe::{EndpointError, id_of, role, strip_scheme};

/// One endpoint and its response.
pub(super) struct Row {
    endpoint: String,
    /// The member's name; empty if unknown.
    name: String,
    id: Option<u64>,
    response: Result<StatusResponse, String>,
}

impl Row {
    pub(super) fn new(endpoint: &str, response: Result<StatusResponse, EndpointError>) -> Self {
        let id = response.as_ref().ok().map(id_of);
        Self {
            endpoint: endpoint.to_owned(),
            name: String::new(),
            id,
            response: response.map_err(|error| error.to_string()),
        }
    }

    /// Creates the row of a member that was added but has not published its URLs yet.
    pub(super) fn not_started(member: &Member) -> Self {
        Self {
            endpoint: String::new(),
            name: member.name.clone(),
            id: Some(member.id),
            response: Err(EndpointError::NotStarted.to_string()),
        }
    }

    fn role(&self) -> &'static str {
        role(self.response.as_ref().ok())
    }
}

fn cluster_of(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.cluster_id)
}

/// The status of all queried endpoints.
pub(super) struct Report {
    rows: Vec<Row>,
    members: Vec<Member>,
    /// The leader, if more than half of the endpoints agree on one.
    leader: Option<u64>,
}

impl Report {
    /// Creates a report. Row names are looked up in `members`.
    pub(super) fn new(mut rows: Vec<Row>, members: Vec<Member>) -> Self {
        for row in &mut rows {
            let member = members.iter().find(|member| match row.id {
                Some(id) => member.id == id,
                None => {
                    let mut urls = member.client_urls.iter();
                    urls.any(|url| strip_scheme(url).trim_end_matches('/') == row.endpoint)
                }
            });
            if let Some(member) = member {
                (row.id, row.name) = (Some(member.id), member.name.clone());
            }
        }
        let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
        for status in rows.iter().filter_map(|row| row.response.as_ref().ok()) {
            if status.leader != 0 {
                *votes.entry(status.leader).or_default() += 1;
            }
        }
        // A member that has never started gets its vote only when it has caught up.
        let is_new = |row: &&Row| {
            row.response.is_err()
                && members
                    .iter()
                    .any(|member| Some(member.id) == row.id && member.client_urls.is_empty())
        };
        let voters = rows.len() - rows.iter().filter(is_new).count();
        let majority = votes.into_iter().find(|(_, count)| count * 2 > voters);
        Self {
            leader: majority.map(|(leader, _)| leader),
            rows,
            members,
        }
    }

    /// Returns whether all endpoints respond, belong to one cluster, and a majority agrees on the leader.
    pub(super) fn is_healthy(&self) -> bool {
        self.responses().count() == self.rows.len()
            && self.leader.is_some()
            && self.clusters().len() == 1
            && self.responses().all(|status| status.errors.is_empty())
    }

    fn responses(&self) -> impl Iterator<Item = &StatusResponse> {
        self.rows
            .iter()
            .filter_map(|row| row.response.as_ref().ok())
    }

    fn clusters(&self) -> BTreeSet<u64> {
        self.responses().map(cluster_of).collect()
    }

    /// Returns how far a member's applied index is behind the leader's commit index, if the leader was queried.
    fn lag(&self, status: &StatusResponse) -> Option<u64> {
        let leader = self.leader?;
        let leader = self.responses().find(|status| id_of(status) == leader)?;
        Some(leader.raft_index.saturating_sub(status.raft_applied_index))
    }

    fn name_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id == id);
        match member.filter(|member| !member.name.is_empty()) {
            Some(member) => member.name.clone(),
            None => format!("{id:x}"),
        }
    }

    /// Returns the names of the members that have no row.
    fn not_queried(&self) -> Vec<String> {
        let queried = |member: &&Member| self.rows.iter().any(|row| row.id == Some(member.id));
        let others = self.members.iter().filter(|member| !queried(member));
        others.map(|member| self.name_of(member.id)).collect()
    }

    /// Summarizes the cluster's health in a few sentences.
    fn summary(&self) -> String {
        let (queried, responding) = (self.rows.len(), self.responses().count());
        let mut text = match (responding, queried) {
            (0, 1) => "The endpoint does not respond.".to_owned(),
            (0, _) => format!("None of {queried} endpoints responds."),
            (1, 1) => "The endpoint responds.".to_owned(),
            _ if responding == queried => format!("All {queried} endpoints respond."),
            _ => format!("{responding} of {queried} endpoints respond."),
        };
        if self.clusters().len() > 1 {
            text.push_str(" They belong to different clusters: an address is wrong, or a member was recovered.");
        } else if let Some(leader) = self.leader {
            let terms = self
                .responses()
                .filter(|status| status.leader == leader)
                .map(|status| status.raft_term);
            let term = terms.max().unwrap_or_default();
            text.push_str(&format!(
                " The leader is {}, in term {term}.",
                self.name_of(leader)
            ));
        } else if responding > 0 {
            text.push_str(" No majority agrees on a leader; writes fail without one.");
        }
        let others = self.not_queried();
        if !others.is_empty() {
            text.push_str(&format!(
                " Not queried: {}; --cluster queries all members.",
                others.join(", ")
            ));
        }
        text
    }

    /// Formats the report as a table.
    pub(super) fn text(&self) -> String {
        use Align::{Left, Right};
        let columns = [
            ("NAME", Left),
            ("ID", Left),
            ("ENDPOINT", Left),
            ("ROLE", Left),
            ("TERM", Right),
            ("INDEX", Right),
            ("APPLIED", Right),
            ("LAG", Right),
            ("SIZE", Right),
            ("IN USE", Right),
            ("ETCD", Left),
            ("HOLDFAST", Left),
            ("LEVEL", Right),
            ("ERRORS", Left),
        ];
        let rows: Vec<_> = self.rows.iter().map(|row| self.cells(row)).collect();
        format!(
            "{}\n\n{}\n",
            self.summary(),
            table(&columns, &rows).join("\n")
        )
    }

    fn cells(&self, row: &Row) -> Vec<String> {
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        let mut cells = vec![
            or_dash(&row.name),
            row.id.map_or("-".to_owned(), |id| format!("{id:x}")),
            or_dash(&row.endpoint),
            row.role().to_owned(),
        ];
        match &row.response {
            Ok(status) => {
                let versions = parse_storage_version(&status.storage_version);
                cells.extend([
                    status.raft_term.to_string(),
                    status.raft_index.to_string(),
                    status.raft_applied_index.to_string(),
                    self.lag(status)
                        .map_or("-".to_owned(), |lag| lag.to_string()),
                    size(status.db_size),
                    size(status.db_size_in_use),
                    or_dash(&status.version),
                    versions.map_or("-", |(version, _)| version).to_owned(),
                    versions.map_or("-".to_owned(), |(_, level)| level.to_string()),
                    or_dash(&status.errors.join("; ")),
                ]);
            }
            Err(reason) => {
                cells.extend(std::iter::repeat_n("-".to_owned(), 9));
                cells.push(reason.clone());
            }
        }
        cells
    }

    /// Formats the report as JSON. IDs are hexadecimal, as everywhere else.
    pub(super) fn json(&self) -> String {
        let mut clusters = self.clusters().into_iter().map(|id| format!("{id:x}"));
        let (cluster, extra) = (clusters.next(), clusters.next());
        let report = json!({
            "healthy": self.is_healthy(),
            "summary": self.summary(),
            "cluster_id": cluster.filter(|_| extra.is_none()),
            "leader": self.leader.map(|leader| format!("{leader:x}")),
            "members": self.rows.iter().map(|row| self.object(row)).collect::<Vec<_>>(),
        });
        format!("{report}\n")
    }

    fn object(&self, row: &Row) -> Value {
        let mut object = json!({
            "name": row.name,
            "id": row.id.map(|id| format!("{id:x}")),
            "endpoint": row.endpoint,
            "role": row.role(),
        });
        let extra = match &row.response {
            Ok(status) => json!({
                "holdfast_version": parse_storage_version(&status.storage_version).map(|(version, _)| version),
                "level": parse_storage_version(&status.storage_version).map(|(_, level)| level),
                "leader": format!("{:x}", status.leader),
                "term": status.raft_term,
                "raft_index": status.raft_index,
                "applied_index": status.raft_applied_index,
                "lag": self.lag(status),
                "revision": status.header.as_ref().map_or(0, |header| header.revision),
                "db_size": status.db_size,
                "db_size_in_use": status.db_size_in_use,
                "version": status.version,
                "errors": status.errors,
            }),
            Err(reason) => json!({ "reason": reason }),
        };
        if let (Value::Object(object), Value::Object(extra)) = (&mut object, extra) {
            object.extend(extra);
        }
        object
    }
}

/// Formats a size from a status response.
pub(crate) fn size(bytes: i64) -> String {
    format_bytes(u64::try_from(bytes).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::ResponseHeader;

    use super::*;
    use crate::cli::tests::help;

    fn status(id: u64, leader: u64, index: u64, applied: u64) -> StatusResponse {
        StatusResponse {
            header: Some(ResponseHeader {
                cluster_id: 9,
                member_id: id,
                ..ResponseHeader::default()
            }),
            leader,
            raft_term: 2,
            raft_index: index,
            raft_applied_index: applied,
            db_size: 20_480,
            version: "3.7.1".to_owned(),
            storage_version: "3.7.0+holdfast-0.2.0.level-5".to_owned(),
            ..StatusResponse::default()
        }
    }

    fn member(id: u64, name: &str, url: &str) -> Member {
        Member {
            id,
            name: name.to_owned(),
            client_urls: vec![url.to_owned()],
            ..Member::default()
        }
    }

    fn members() -> Vec<Member> {
        vec![
            member(0xa, "n1", "http://h:1"),
            member(0xb, "n2", "http://h:2"),
            member(0xc, "n3", "http://h:3"),
        ]
    }

    #[test]
    fn the_report_shows_each_member_and_its_lag_behind_the_leader() {
        let rows = vec![
            Row::new("h:1", Ok(status(0xa, 0xa, 12, 12))),
            Row::new("h:2", Ok(status(0xb, 0xa, 12, 10))),
            Row::new("h:3", Err(EndpointError::ConnectionRefused)),
        ];
        let report = Report::new(rows, members());
        assert_eq!(
            report.text(),
            "\
2 of 3 endpoints respond. The leader is n1, in term 2.

NAME  ID  ENDPOINT  ROLE         TERM  INDEX  APPLIED  LAG   SIZE  IN USE  ETCD   HOLDFAST  LEVEL  ERRORS
n1    a   h:1       leader          2     12       12    0  20 kB     0 B  3.7.1  0.2.0         5  -
n2    b   h:2       follower        2     12       10    2  20 kB     0 B  3.7.1  0.2.0         5  -
n3    c   h:3       unreachable     -      -        -    -      -       -  -      -             -  connection refused
"
        );
        assert!(!report.is_healthy());
        let json: Value = serde_json::from_str(&report.json()).unwrap();
        assert_eq!(json["leader"], "a");
        assert_eq!(json["members"][1]["lag"], 2);
        assert_eq!(json["members"][0]["level"], 5);
        assert_eq!(json["members"][2]["id"], "c");
    }

    #[test]
    fn help_explains_every_column() {
        let help = help("status --help");
        let text = Report::new(Vec::new(), Vec::new()).text();
        for column in text.lines().nth(2).unwrap().split("  ") {
            assert!(help.contains(column), "{column}");
        }
    }

    #[test]
    fn cluster_is_healthy_if_all_members_respond_and_a_majority_agrees_on_the_leader() {
        let report = |leaders: &[u64]| {
            let rows = leaders.iter().zip(1..);
            let rows = rows.map(|(leader, id)| Row::new("h:1", Ok(status(id, *leader, 5, 5))));
            Report::new(rows.collect(), Vec::new())
        };
        assert!(report(&[1]).is_healthy());
        assert!(report(&[1, 1, 0]).is_healthy());
        assert!(!report(&[1, 0, 0]).is_healthy());
        assert!(!report(&[1, 2]).is_healthy());
        assert!(!report(&[0]).is_healthy());
        let mut other = status(2, 1, 5, 5);
        other.header.as_mut().unwrap().cluster_id = 8;
        let rows = vec![
            Row::new("h:1", Ok(status(1, 1, 5, 5))),
            Row::new("h:2", Ok(other)),
        ];
        let report = Report::new(rows, Vec::new());
        assert!(!report.is_healthy() && report.summary().contains("different clusters"));
    }

    #[test]
    fn status_of_one_member_lists_the_members_that_were_not_queried() {
        let rows = vec![Row::new("h:1", Ok(status(0xa, 0xa, 5, 5)))];
        let report = Report::new(rows, members());
        assert!(report.is_healthy());
        assert_eq!(
            report.summary(),
            "The endpoint responds. The leader is n1, in term 2. Not queried: n2, n3; --cluster queries all members."
        );
    }

    #[test]
    fn the_report_distinguishes_learners_from_members_that_never_started() {
        let mut learner = status(0xb, 0xa, 5, 5);
        learner.is_learner = true;
        assert_eq!(role(Some(&learner)), "learner");
        let row = Row::not_started(&members()[2]);
        let report = Report::new(vec![row], Vec::new());
        assert!(report.text().contains("has not started yet"));
        assert_eq!(report.summary(), "The endpoint does not respond.");
    }
}
