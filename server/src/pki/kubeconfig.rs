//! The kubeconfig of the administrator.

use std::path::PathBuf;
use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::Pki;

/// The file name of the administrator's kubeconfig.
pub(crate) const KUBECONFIG: &str = "admin.kubeconfig";

/// How a kubeconfig refers to certificates and keys.
#[derive(Clone, Copy)]
pub(crate) enum Credentials {
    /// By content, so that it works on any machine.
    Embedded,
    /// By path, so that it follows renewals.
    Paths,
}

impl Pki {
    /// Returns a kubeconfig with a context for each pair of name and URL. The first is the current one.
    pub(crate) fn kubeconfig(
        &self,
        servers: &[(&str, &str)],
        credentials: Credentials,
    ) -> io::Result<String> {
        let encode = |field: &str, path: PathBuf| match credentials {
            Credentials::Embedded => {
                fs::read(path).map(|pem| format!("{field}-data: {}", BASE64_STANDARD.encode(pem)))
            }
            Credentials::Paths => Ok(format!("{field}: {:?}", path.to_string_lossy())),
        };
        let (ca, admin) = (
            encode("certificate-authority", self.ca_file())?,
            self.identity("admin"),
        );
        let (mut clusters, mut contexts) = (String::new(), String::new());
        for (name, url) in servers {
            clusters += &format!("- name: {name:?}\n  cluster:\n    server: {url:?}\n    {ca}\n");
            contexts += &format!(
                "- name: {name:?}\n  context:\n    cluster: {name:?}\n    user: kubernetes-admin\n"
            );
        }
        Ok(format!(
            "apiVersion: v1\nkind: Config\nclusters:\n{clusters}contexts:\n{contexts}current-context: {:?}\nusers:\n\
             - name: kubernetes-admin\n  user:\n    {}\n    {}\n",
            servers.first().map_or("", |(name, _)| name),
            encode("client-certificate", admin.certificate)?,
            encode("client-key", admin.key)?,
        ))
    }
}
