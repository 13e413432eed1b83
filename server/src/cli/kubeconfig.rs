//! `holdfast kubeconfig`: prints the administrator's kubeconfig.

use std::io::Write as _;
use std::process::ExitCode;

use rustix::fs::{FileType, Mode, fchmod, fstat};

use crate::config::Config;
use crate::config::layout::Layout;
use crate::managed::files;
use crate::pki::kubeconfig::{Credentials, KUBECONFIG};

/// A kubeconfig can run commands, so root never passes on one that another user could have written.
fn kubeconfig(layout: &Layout) -> Result<String, String> {
    if layout.is_initialized() {
        let config = Config::from_data_dir(layout).map_err(|error| error.to_string())?;
        if config.listen_api_urls.is_empty() {
            return Err("this member does not serve the Kubernetes API".to_owned());
        }
        let text = files::load(layout)
            .and_then(|state| files::kubeconfig(&config, &state, Credentials::Embedded));
        return text.map_err(|error| error.to_string());
    }
    layout.check_owner()?;
    let path = layout.data_dir.join(KUBECONFIG);
    std::fs::read_to_string(&path).map_err(|error| {
        format!(
            "cannot read {}: {error}; it is written when a node is started with --listen-api-urls=https://..",
            path.display()
        )
    })
}

/// Prints the kubeconfig for a data directory.
pub(super) fn run(layout: &Layout) -> ExitCode {
    let printed = kubeconfig(layout).and_then(|text| {
        // If the output is redirected to a file, other users must not be able to read the administrator's key in it.
        let out = std::io::stdout();
        if fstat(&out).is_ok_and(|found| FileType::from_raw_mode(found.st_mode).is_file()) {
            // This fails if another user owns the file, who then controls its mode.
            let _ = fchmod(&out, Mode::RUSR | Mode::WUSR);
        }
        let printed = std::io::stdout().write_all(text.as_bytes());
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
