//! Makes `data/roles.json.gz`: the roles and bindings that kube-apiserver creates at its start.

use std::error::Error;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use flate2::{Compression, write::GzEncoder};
use holdfast_machinery::json::Value;

/// Upstream's tests keep these files equal to what its code creates.
const FOLDER: &str = "plugin/pkg/auth/authorizer/rbac/bootstrappolicy/testdata";
const FILES: [&str; 6] = [
    "cluster-roles",
    "controller-roles",
    "namespace-roles",
    "cluster-role-bindings",
    "controller-role-bindings",
    "namespace-role-bindings",
];

/// Reads them from the folder of the Go module k8s.io/kubernetes.
pub(crate) fn import(module: &str) -> Result<(), Box<dyn Error>> {
    let mut all = Vec::new();
    for name in FILES {
        let text = fs::read_to_string(Path::new(module).join(FOLDER).join(format!("{name}.yaml")))?;
        let list: Value = serde_saphyr::from_str(&text)?;
        all.extend(list["items"].as_array().into_iter().flatten().cloned());
    }
    let file = File::create(concat!(env!("CARGO_MANIFEST_DIR"), "/data/roles.json.gz"))?;
    let mut packed = GzEncoder::new(file, Compression::best());
    packed.write_all(&serde_json::to_vec(&all)?)?;
    packed.finish()?;
    Ok(())
}
