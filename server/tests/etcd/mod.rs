//! Tests of the etcd API. Responses, error messages and streams must match the real etcd.

mod auth;
mod compaction;
mod differential;
mod etcdctl_maintenance;
mod etcdctl_members;
mod etcdctl_parity;
mod gateway;
mod hash;
mod http2_attacks;
mod kv;
mod large_ranges;
mod leases;
mod quota;
mod slow_watchers;
mod snapshot;
mod tls;
mod unread_responses;
mod wire;
