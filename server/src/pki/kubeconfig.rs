//! The kubeconfig of the administrator.

use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::Pki;

/// The file name of the administrator's kubeconfig in the data directory.
pub(crate) const KUBECONFIG: &str = "admin.kubeconfig";

impl Pki {
    /// Returns a kubeconfig with a context for each pair of name and URL. The first is the current one.
    pub(crate) fn kubeconfig(&self, servers: &[(&str, &str)]) -> io::Result<String> {
        let encode = |path| fs::read(path).map(|pem| BASE64_STANDARD.encode(pem));
        let (ca, admin) = (encode(self.ca_file())?, self.identity("admin"));
        let (mut clusters, mut contexts) = (String::new(), String::new());
        for (name, url) in servers {
            clusters += &format!(
                "- name: {name:?}\n  cluster:\n    server: {url}\n    certificate-authority-data: {ca}\n"
            );
            contexts += &format!(
                "- name: {name:?}\n  context:\n    cluster: {name:?}\n    user: kubernetes-admin\n"
            );
        }
        Ok(format!(
            "apiVersion: v1\nkind: Config\nclusters:\n{clusters}contexts:\n{contexts}current-context: {:?}\nusers:\n\
             - name: kubernetes-admin\n  user:\n    client-certificate-data: {}\n    client-key-data: {}\n",
            servers.first().map_or("", |(name, _)| name),
            encode(admin.certificate)?,
            encode(admin.key)?,
        ))
    }
}
