//! `holdfast kubeconfig`: prints the administrator's kubeconfig.

use std::io::Write as _;
use std::process::ExitCode;

use rustix::fs::{FileType, Mode, fchmod, fstat};

use crate::pki::kubeconfig::KUBECONFIG;

/// Prints the kubeconfig from a data directory.
pub(super) fn run(data_dir: &std::path::Path) -> ExitCode {
    let path = data_dir.join(KUBECONFIG);
    let written = std::fs::read(&path).map_err(|error| {
        format!(
            "cannot read {}: {error}; it is written when a node is started with --listen-api-urls=https://..",
            path.display()
        )
    });
    let printed = written.and_then(|text| {
        // If the output is redirected to a file, other users must not be able to read the administrator's key in it.
        let out = std::io::stdout();
        if fstat(&out).is_ok_and(|found| FileType::from_raw_mode(found.st_mode).is_file()) {
            // This fails if another user owns the file, who then controls its mode.
            let _ = fchmod(&out, Mode::RUSR | Mode::WUSR);
        }
        let printed = std::io::stdout().write_all(&text);
        printed.map_err(|error| error.to_string())
    });
    match printed {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "holdfast kubeconfig: {error}");
            ExitCode::FAILURE
        }
    }
}
