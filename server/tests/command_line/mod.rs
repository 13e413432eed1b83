//! Tests of the command line: flags, messages and exit codes.

mod dev;
mod documents;
mod drop_in;
mod envtest;
mod etcd_import;
mod first_minute;
mod flags;
mod migrate;
mod ports;
