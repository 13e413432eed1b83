//! The commands of the binary `holdfast`, besides running a node.

pub mod dev;
pub mod dump;
pub mod recover;
pub mod snapshot;
pub mod status;

use std::io;

/// Why there is no connection, for whoever runs a command.
pub(crate) fn explain(error: &io::Error) -> String {
    let text = holdfast_store::types::error_chain(error);
    // The name of TLS's alert.
    if text.contains("CertificateRequired") {
        return "the server wants a certificate: name one with --cert and --key".to_owned();
    }
    text
}
