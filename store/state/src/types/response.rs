//! The results of commands. Every node computes the same result, so even a refusal is data and not a fault.

use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse,
    LeaseRevokeResponse, Member, PutResponse, ResponseHeader, TxnResponse,
};

use crate::auth::Denial;

/// The outcome of one command. Response headers carry only `revision`; the server fills in the rest.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The answer to a put.
    Put(PutResponse),
    /// The answer to a range delete.
    DeleteRange(DeleteRangeResponse),
    /// The answer to a transaction.
    Txn(TxnResponse),
    /// The answer to a compaction.
    Compact(CompactionResponse),
    /// The answer to a change of alarms.
    Alarm(AlarmResponse),
    /// The answer to a change of members: all members, by id.
    Members(Vec<Member>),
    /// The answer to the grant of a lease.
    LeaseGrant(LeaseGrantResponse),
    /// The answer to the end of a lease, which a client asked for or whose time was up.
    LeaseRevoke(LeaseRevokeResponse),
    /// The answer to a checkpoint of leases.
    LeaseCheckpoints,
    /// The answer to a change of users and roles, and to a login: nothing but its header.
    Auth(Option<ResponseHeader>),
}

/// Why a well-formed request was not carried out. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// `ignore_value` or `ignore_lease` on a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// There is a lease with this id already.
    #[error("lease {0:x} already exists")]
    LeaseExists(i64),
    /// A leader's command about leases stands in the log under the term of another leader.
    #[error("the leader that sent this command no longer leads")]
    LeaderGone,
    /// A put, or a request to end a lease, names a lease that does not exist.
    #[error("lease {0} not found")]
    LeaseNotFound(i64),
    /// The revision is gone.
    #[error("revision {requested} is compacted (up to {compacted})")]
    Compacted {
        /// What was asked for.
        requested: i64,
        /// The oldest revision that can be read.
        compacted: i64,
    },
    /// The keys and values of the answer are more than [`ANSWER_BYTES`](crate::mvcc::room::ANSWER_BYTES).
    #[error("the answer would be too long")]
    AnswerTooLong,
    /// The revision does not exist yet.
    #[error("revision {requested} is in the future (current: {current})")]
    FutureRevision {
        /// What was asked for.
        requested: i64,
        /// The newest revision.
        current: i64,
    },
    /// The alarm `NOSPACE` is on, and the command would need space.
    #[error("the space alarm is on")]
    NoSpace,
    /// The alarm `CORRUPT` is on.
    #[error("the corruption alarm is on")]
    Corrupt,
    /// There is a member with this id already.
    #[error("member {0:x} already exists")]
    MemberExists(u64),
    /// An address belongs to another member.
    #[error("another member has the peer URL {0}")]
    PeerUrlExists(String),
    /// No member has this id.
    #[error("there is no member {0:x}")]
    MemberNotFound(u64),
    /// The member with this id was removed, and no other member will get the id.
    #[error("member {0:x} was removed")]
    MemberRemoved(u64),
    /// The member to promote votes already.
    #[error("member {0:x} is not a learner")]
    MemberNotLearner(u64),
    /// More learners than the proposer allows.
    #[error("there are too many learners")]
    TooManyLearners,
    /// The caller has no right to it, or it would break a rule for users and roles.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// No voter would be left, or a member was added while the table of members was still empty.
    #[error("no member would vote")]
    NoVoter,
}

/// An answer, and the request that waits for it.
#[derive(Clone, Debug, PartialEq)]
pub struct Answered {
    /// The member that received the request.
    pub member: u64,
    /// That member's boot counter when it received the request.
    pub boot: u64,
    /// That member's number for the request.
    pub sequence: u64,
    /// The outcome.
    pub outcome: Result<Answer, Refusal>,
}

/// How many operations were carried out, those inside of transactions included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations {
    /// Puts.
    pub puts: u64,
    /// Range deletes, whatever they found.
    pub deletes: u64,
    /// Ranges inside of transactions.
    pub ranges: u64,
    /// Transactions with more than one operation. The operations of nested transactions count, too.
    pub txns: u64,
}

impl Operations {
    /// Adds the operations of one answered command.
    pub fn add(&mut self, answer: &Answer) {
        match answer {
            Answer::Put(_) => self.puts += 1,
            Answer::DeleteRange(_) => self.deletes += 1,
            Answer::Txn(response) => self.add_txn(response),
            Answer::Compact(_)
            | Answer::Alarm(_)
            | Answer::Members(_)
            | Answer::LeaseGrant(_)
            | Answer::LeaseRevoke(_)
            | Answer::LeaseCheckpoints
            | Answer::Auth(_) => {}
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
        let mut operations = Operations::default();
        operations.add(&Answer::Put(PutResponse::default()));
        operations.add(&Answer::Txn(txn(vec![put()])));
        operations.add(&Answer::Txn(txn(vec![nested()])));
        operations.add(&Answer::Txn(txn(vec![])));
        let expected = Operations {
            puts: 3,
            deletes: 0,
            ranges: 1,
            txns: 1,
        };
        assert_eq!(operations, expected);
    }
}
