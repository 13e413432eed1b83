//! Types that all API groups share, like apimachinery's `meta/v1`: `Status` errors, timestamps and API versions.

pub mod status;
pub mod time;
pub(crate) mod version;

/// The annotation that marks a mirror pod, which represents a kubelet's static pod in the API.
pub const MIRROR_POD_ANNOTATION: &str = "kubernetes.io/config.mirror";
