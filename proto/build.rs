//! Compiles the `.proto` files without protoc, and saves their descriptors.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message as _;

const FILES: [&str; 6] = [
    "etcd/rpc.proto",
    "etcd/v3lock.proto",
    "etcd/v3election.proto",
    "health/health.proto",
    "holdfast/command.proto",
    "holdfast/peer.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    for dir in ["etcd", "health", "holdfast"] {
        println!("cargo:rerun-if-changed={dir}");
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut descriptors = protox::compile(FILES, ["."])?;
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;

    // "URLs" would become `ur_ls` in Rust. The binary encoding only uses field numbers, so the generated code can use a
    // different name. The saved descriptors keep upstream's.
    for message in descriptors
        .file
        .iter_mut()
        .flat_map(|file| &mut file.message_type)
    {
        for field in &mut message.field {
            field.name = field.name.take().map(|name| name.replace("URLs", "_urls"));
        }
    }
    tonic_prost_build::configure()
        .bytes(".")
        // Clients and servers provide their own transport, so only tonic's codec layer is needed.
        .build_transport(false)
        .emit_rerun_if_changed(false)
        .include_file("tree.rs")
        .out_dir(&out)
        .compile_fds(descriptors)?;
    Ok(())
}
