//! The results of commands. Every node computes the same result, so a request error is data, not a node failure.

use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse,
    LeaseRevokeResponse, Member, PutResponse, ResponseHeader, TxnResponse,
};

use super::auth_error::AuthError;

/// The response to one command. Headers carry only `revision`; the server fills in the rest.
#[derive(Clone, Debug, PartialEq)]
pub enum CommandResponse {
    /// The response to a put.
    Put(PutResponse),
    /// The response to a range delete.
    DeleteRange(DeleteRangeResponse),
    /// The response to a transaction.
    Txn(TxnResponse),
    /// The response to a compaction.
    Compact(CompactionResponse),
    /// The response to a change of alarms.
    Alarm(AlarmResponse),
    /// The response to a change of members: all members, by id.
    Members(Vec<Member>),
    /// The response to the grant of a lease.
    LeaseGrant(LeaseGrantResponse),
    /// The response to a lease revocation or expiry.
    LeaseRevoke(LeaseRevokeResponse),
    /// The response to a checkpoint of leases.
    LeaseCheckpoints,
    /// The response to a change of users and roles, and to a login: nothing but its header.
    Auth(Option<ResponseHeader>),
}

/// The reason that a well-formed request was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// `ignore_value` or `ignore_lease` on a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// A lease with this id already exists.
    #[error("lease {0:x} already exists")]
    LeaseExists(i64),
    /// A leader's lease command was appended in the term of another leader.
    #[error("leader changed since the command was proposed")]
    LeaderChanged,
    /// A put or a revocation refers to a lease that does not exist.
    #[error("lease {0} not found")]
    LeaseNotFound(i64),
    /// The revision has been compacted.
    #[error("revision {requested} is compacted (up to {compacted})")]
    Compacted {
        /// The requested revision.
        requested: i64,
        /// The oldest revision that can be read.
        compacted: i64,
    },
    /// The keys and values of the response exceed [`MAX_RESPONSE_BYTES`](crate::mvcc::response_budget::MAX_RESPONSE_BYTES).
    #[error("response is too large")]
    ResponseTooLarge,
    /// A put has no key.
    #[error("the key is empty")]
    EmptyKey,
    /// The values that a transaction keeps with `ignore_value` are too large to be written again.
    #[error("the request is too large")]
    TooLarge,
    /// Earlier commands of the same entry have copied too much stored data. The command may be retried.
    #[error("too many large requests")]
    TooManyRequests,
    /// The revision does not exist yet.
    #[error("revision {requested} is in the future (current: {current})")]
    FutureRevision {
        /// The requested revision.
        requested: i64,
        /// The latest revision.
        current: i64,
    },
    /// The `NOSPACE` alarm is active, and the command needs space.
    #[error("the NOSPACE alarm is active")]
    NoSpace,
    /// The `CORRUPT` alarm is active.
    #[error("the CORRUPT alarm is active")]
    Corrupt,
    /// A member with this id already exists.
    #[error("member {0:x} already exists")]
    MemberExists(u64),
    /// The peer URL belongs to another member.
    #[error("another member has the peer URL {0}")]
    PeerUrlExists(String),
    /// No member has this id.
    #[error("there is no member {0:x}")]
    MemberNotFound(u64),
    /// The member with this id was removed, and no other member will get the id.
    #[error("member {0:x} was removed")]
    MemberRemoved(u64),
    /// The member to promote is already a voter.
    #[error("member {0:x} is not a learner")]
    MemberNotLearner(u64),
    /// More learners than the proposer allows.
    #[error("there are too many learners")]
    TooManyLearners,
    /// The caller lacks permission, or the change to users and roles is invalid.
    #[error(transparent)]
    Denied(#[from] AuthError),
    /// No voter would be left, or a member was added while the table of members was still empty.
    #[error("the cluster would have no voting member")]
    NoVoter,
}

/// The result of a command, and the id of the request that waits for it.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandResult {
    /// The member that received the request.
    pub member: u64,
    /// That member's boot counter when it received the request.
    pub boot: u64,
    /// That member's sequence number for the request.
    pub sequence: u64,
    /// The response or the error.
    pub result: Result<CommandResponse, RequestError>,
}

/// Counts of executed operations, including those inside transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperationCounts {
    /// Puts.
    pub puts: u64,
    /// Range deletes, including those that deleted nothing.
    pub deletes: u64,
    /// Ranges inside of transactions.
    pub ranges: u64,
    /// Transactions with more than one operation. The operations of nested transactions count, too.
    pub txns: u64,
}

impl OperationCounts {
    /// Adds the operations of one successful command.
    pub fn add(&mut self, response: &CommandResponse) {
        match response {
            CommandResponse::Put(_) => self.puts += 1,
            CommandResponse::DeleteRange(_) => self.deletes += 1,
            CommandResponse::Txn(response) => self.add_txn(response),
            CommandResponse::Compact(_)
            | CommandResponse::Alarm(_)
            | CommandResponse::Members(_)
            | CommandResponse::LeaseGrant(_)
            | CommandResponse::LeaseRevoke(_)
            | CommandResponse::LeaseCheckpoints
            | CommandResponse::Auth(_) => {}
        }
    }

    /// Adds a transaction.
    pub fn add_txn(&mut self, response: &TxnResponse) {
        self.txns += u64::from(self.add_responses(response) > 1);
    }

    fn add_responses(&mut self, response: &TxnResponse) -> usize {
        let responses = response.responses.iter().map(|op| match &op.response {
            Some(Response::ResponseRange(_)) => {
                self.ranges += 1;
                1
            }
            Some(Response::ResponsePut(_)) => {
                self.puts += 1;
                1
            }
            Some(Response::ResponseDeleteRange(_)) => {
                self.deletes += 1;
                1
            }
            Some(Response::ResponseTxn(response)) => self.add_responses(response),
            None => 0,
        });
        responses.sum()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::{ResponseOp, TxnResponse};

    use super::*;

    fn txn(responses: Vec<Response>) -> TxnResponse {
        let responses = responses.into_iter().map(|response| ResponseOp {
            response: Some(response),
        });
        TxnResponse {
            responses: responses.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn operations_inside_transactions_are_counted() {
        let put = || Response::ResponsePut(PutResponse::default());
        let range = || Response::ResponseRange(Default::default());
        let nested = || Response::ResponseTxn(txn(vec![range(), put()]));
        let mut operations = OperationCounts::default();
        operations.add(&CommandResponse::Put(PutResponse::default()));
        operations.add(&CommandResponse::Txn(txn(vec![put()])));
        operations.add(&CommandResponse::Txn(txn(vec![nested()])));
        operations.add(&CommandResponse::Txn(txn(vec![])));
        let expected = OperationCounts {
            puts: 3,
            deletes: 0,
            ranges: 1,
            txns: 1,
        };
        assert_eq!(operations, expected);
    }
}
