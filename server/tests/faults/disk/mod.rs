//! Disks that corrupt, lose or reject writes, and process resource limits. The node never returns wrong data, never
//! silently loses an acknowledged write, and reports an actionable error.

mod bit_flips;
mod errors;
mod files;
mod limits;
mod scrub;
mod template;
