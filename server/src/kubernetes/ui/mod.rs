//! Serves the web UI on the API port, with its views of resources, changes and histories.
//!
//! Clients that prefer HTML, as browsers do, get the UI at `/`. Others get kube-apiserver's list of paths. The paths
//! below `/holdfast/` require the permission to list all objects.

mod changes;
mod counts;
mod history;
mod objects;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_apiserver::storage::Storage;
use holdfast_apiserver::{UiHandler, UiRequest};
use holdfast_machinery::auth::MASTERS_GROUP;
use holdfast_machinery::json::Text;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::meta::time::timestamp;
use holdfast_net::body::Body;
use holdfast_store::Store;
use http::{HeaderMap, Response};

use crate::ui::{self, add_security_headers, forbidden_page, json, prefers_html};

/// The web UI, as an extension of the API server.
pub(super) struct Ui {
    pub(super) base: ui::Ui,
    pub(super) store: Store,
    pub(super) storage: Arc<dyn Storage>,
}

impl UiHandler for Ui {
    fn serves_root(&self, headers: &HeaderMap) -> bool {
        prefers_html(headers)
    }

    fn is_long_running(&self, name: &str) -> bool {
        name == "changes"
    }

    fn forbidden_page(&self) -> Response<Body> {
        forbidden_page()
    }

    fn serve<'a>(
        &'a self,
        request: UiRequest<'a>,
    ) -> BoxFuture<'a, Result<Option<Response<Body>>, Status>> {
        Box::pin(async move {
            let query = request.query;
            let resource_set = request.resource_set.borrow().clone();
            let viewer = Viewer {
                is_admin: request.user.is_in_group(MASTERS_GROUP),
            };
            Ok(Some(add_security_headers(match request.name {
                "changes" => self.changes(request.resource_set, query, viewer),
                "counts" => json(&self.counts(&resource_set, query, viewer)?),
                "objects" => json(&self.objects(&resource_set, query).await?),
                "keys" => json(&self.etcd_keys(query, viewer)?),
                "history" => json(&self.history(&resource_set, query, viewer).await?),
                name => return Ok(self.base.serve(name).await),
            })))
        })
    }
}

/// The user of the web UI.
#[derive(Clone, Copy)]
struct Viewer {
    is_admin: bool,
}

impl Viewer {
    /// Returns whether keys outside `/registry/` may be shown. RBAC does not cover them, and the user has no etcd role.
    fn may_see_etcd_keys(self, store: &Store) -> bool {
        self.is_admin && !store.reader().view().auth.is_enabled()
    }
}

/// Formats the time of a change, given in milliseconds since the Unix epoch. Returns `None` if it is unknown (0).
fn time_of_change(time_ms: u64) -> Option<Text> {
    let seconds = i64::try_from(time_ms / 1000).ok()?;
    (seconds > 0).then(|| timestamp(seconds))
}
