//! The user who sends a request, and what this user may do.

use std::sync::Arc;

use machinery::status::{Reason, Status};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::resource::pki::MASTERS;

/// The user who sends a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) groups: Vec<String>,
}

impl User {
    /// The server itself.
    pub(crate) fn server() -> Arc<Self> {
        Arc::new(Self {
            name: "system:apiserver".to_owned(),
            groups: vec![MASTERS.to_owned()],
        })
    }

    /// The user of an open connection: only this machine can make one, and everybody on it may do everything.
    pub(crate) fn of_this_machine() -> Self {
        Self {
            name: "kubernetes-admin".to_owned(),
            groups: vec![MASTERS.to_owned(), "system:authenticated".to_owned()],
        }
    }

    /// The user of a client's certificate: its common name, and its organizations as groups; anonymous without one.
    pub(crate) fn of_certificate(certificate: Option<&[u8]>) -> Self {
        let known = certificate.and_then(|der| {
            let (_, certificate) = X509Certificate::from_der(der).ok()?;
            let subject = certificate.subject();
            // Of several names the last one counts, as in Kubernetes.
            let name = subject.iter_common_name().last()?.as_str().ok()?.to_owned();
            let groups = subject.iter_organization();
            let groups = groups.filter_map(|group| group.as_str().ok().map(str::to_owned));
            let mut groups: Vec<String> = groups.collect();
            groups.push("system:authenticated".to_owned());
            Some(Self { name, groups })
        });
        known.unwrap_or_else(|| Self {
            name: "system:anonymous".to_owned(),
            groups: vec!["system:unauthenticated".to_owned()],
        })
    }

    /// Whether the user may do everything. There are no smaller permissions yet.
    pub(crate) fn may_all(&self) -> bool {
        self.groups.iter().any(|group| group == MASTERS)
    }

    /// The error for a user who may not do something.
    pub(crate) fn refuse(&self, verb: &str, path: &str) -> Status {
        let message = format!(
            "forbidden: User {:?} cannot {verb} path {path:?}: only the holder of admin.kubeconfig may",
            self.name
        );
        Status::new(Reason::Forbidden, message)
    }
}
