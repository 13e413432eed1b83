//! Generates `data/roles.json.gz`: the bootstrap roles and bindings that kube-apiserver creates at startup.

use std::error::Error;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use holdfast_machinery::json::Value;

/// Upstream's tests keep these files in sync with its bootstrap policy.
const TESTDATA_DIR: &str = "plugin/pkg/auth/authorizer/rbac/bootstrappolicy/testdata";
const FILES: [&str; 6] = [
    "cluster-roles",
    "controller-roles",
    "namespace-roles",
    "cluster-role-bindings",
    "controller-role-bindings",
    "namespace-role-bindings",
];

/// Imports the roles from the directory of the Go module k8s.io/kubernetes.
pub(crate) fn import(module: &str) -> Result<(), Box<dyn Error>> {
    let mut all = Vec::new();
    for name in FILES {
        let text = fs::read_to_string(
            Path::new(module)
                .join(TESTDATA_DIR)
                .join(format!("{name}.yaml")),
        )?;
        let list: Value = serde_saphyr::from_str(&text)?;
        all.extend(list["items"].as_array().into_iter().flatten().cloned());
    }
    let file = File::create(concat!(env!("CARGO_MANIFEST_DIR"), "/data/roles.json.gz"))?;
    let mut encoder = GzEncoder::new(file, Compression::best());
    encoder.write_all(&serde_json::to_vec(&all)?)?;
    encoder.finish()?;
    Ok(())
}
