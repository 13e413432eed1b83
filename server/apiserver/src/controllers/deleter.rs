//! Deletes objects for the controllers. They run one task at a time, so a delete that calls an admission webhook runs in
//! the background.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use holdfast_machinery::aggregation::is_remote;
use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::json;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::Method;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::graph::Metadata;
use super::remote;
use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::delete::DeleteOptions;
use crate::registry::generic::mutation::Mutation;
use crate::request::Request;

/// How long the error of a background delete is kept for the next attempt.
const ERROR_RETENTION: Duration = Duration::from_secs(60);

/// The result of a delete.
pub(super) enum Deletion {
    Gone,
    /// The object is terminating, and has these finalizers.
    Terminating(Vec<String>),
    /// The delete runs in the background. If it fails, the next attempt returns its error.
    Pending,
}

pub(super) struct Deleter<'a> {
    registry: &'a Registry,
    queue: mpsc::UnboundedSender<(Request, DeleteOptions)>,
    /// The background deletes by key: `None` while one runs, and then its error.
    background: Mutex<HashMap<String, Option<(Instant, Status)>>>,
}

/// The deletes that wait for [`Deleter::run`]. There is at most one for each object.
pub(super) struct Queue(mpsc::UnboundedReceiver<(Request, DeleteOptions)>);

impl<'a> Deleter<'a> {
    pub(super) fn new(registry: &'a Registry) -> (Self, Queue) {
        let (queue, receiver) = mpsc::unbounded_channel();
        (
            Self {
                registry,
                queue,
                background: Mutex::default(),
            },
            Queue(receiver),
        )
    }

    /// Deletes an object. Admission sees the service account that `controller` has in kube-controller-manager, and not an
    /// administrator: any user can make the garbage collector delete an object that they may update.
    pub(super) async fn delete(
        &self,
        controller: &str,
        resource: &Arc<ApiResource>,
        object: &Metadata,
        options: DeleteOptions,
    ) -> Result<Deletion, Status> {
        if is_remote(resource) {
            let mut body = options.to_value();
            (body["apiVersion"], body["kind"]) = (json!("v1"), json!("DeleteOptions"));
            remote::call(
                self.registry,
                resource,
                (&object.namespace, &object.name),
                Method::DELETE,
                &body,
            )
            .await?;
            // The next poll shows the result.
            return Ok(Deletion::Terminating(Vec::new()));
        }
        let mut request =
            self.registry
                .internal_request("delete", resource, &object.namespace, &object.name);
        request.auth.user = Arc::new(
            UserInfo::for_service_account("kube-system", controller).with_authentication_group(),
        );
        if !options.skips_admission {
            request.bulkhead = self.registry.admission.bulkhead(&request);
        }
        if request.bulkhead.is_none() {
            return self.execute(&request, &options).await;
        }
        let previous = self.background.lock().insert(request.key(), None);
        if !matches!(previous, Some(None)) {
            // The receiver lives as long as the controllers.
            let _ = self.queue.send((request, options));
        }
        previous
            .flatten()
            .map_or(Ok(Deletion::Pending), |(_, error)| Err(error))
    }

    /// Executes the background deletes. Never returns.
    pub(super) async fn run(&self, Queue(mut queue): Queue) {
        let execute = |(request, options): (Request, DeleteOptions)| async move {
            let Some(bulkhead) = &request.bulkhead else {
                return;
            };
            let _seat = bulkhead.controller_seats.acquire().await;
            let result = self.execute(&request, &options).await;
            let mut background = self.background.lock();
            match result {
                Ok(_) => drop(background.remove(&request.key())),
                Err(error) => drop(background.insert(request.key(), Some((Instant::now(), error)))),
            }
            if background.len().is_power_of_two() {
                background.retain(|_, failure| {
                    failure
                        .as_ref()
                        .is_none_or(|(time, _)| time.elapsed() < ERROR_RETENTION)
                });
            }
        };
        stream::poll_fn(|context| queue.poll_recv(context))
            .for_each_concurrent(None, execute)
            .await;
    }

    async fn execute(
        &self,
        request: &Request,
        options: &DeleteOptions,
    ) -> Result<Deletion, Status> {
        match Box::pin(self.registry.write(request, Mutation::Delete(options))).await {
            Ok(result) if result.is_deleted() => Ok(Deletion::Gone),
            Ok(result) => {
                let finalizers = meta::finalizers(&result.object.value).into_iter();
                Ok(Deletion::Terminating(
                    finalizers.map(str::to_owned).collect(),
                ))
            }
            Err(error) if error.reason == Reason::NotFound => Ok(Deletion::Gone),
            Err(error) => Err(error),
        }
    }
}
