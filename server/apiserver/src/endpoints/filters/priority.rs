//! Assigns requests to flows, by the stored FlowSchemas and PriorityLevelConfigurations.

use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::flowcontrol::FlowSchemas;
use holdfast_machinery::meta::status::Status;
use parking_lot::RwLock;

use super::RequestContext;
use crate::flowcontrol::FlowId;
use crate::meta;
use crate::storage::client::StorageClient;
use crate::storage::reflector::Reflector;

#[derive(Default)]
pub(crate) struct Classifier(RwLock<FlowSchemas>);

impl Classifier {
    /// Returns the flow of a request, or `None` if it is exempt.
    pub(crate) fn flow(&self, context: &RequestContext<'_>, user: &UserInfo) -> Option<FlowId> {
        FlowId::classify(
            &self.0.read(),
            user,
            &context.info.attributes(),
            context.peer.address.ip(),
        )
    }

    /// Keeps the schemas up to date. Never returns.
    pub(crate) async fn run(&self, storage: &StorageClient) {
        let reflectors = [
            "/registry/flowschemas/",
            "/registry/prioritylevelconfigurations/",
        ]
        .map(Reflector::new);
        tokio::join!(
            reflectors[0].run(storage, |_| self.reload(storage)),
            reflectors[1].run(storage, |_| self.reload(storage))
        );
    }

    fn reload(&self, storage: &StorageClient) -> Result<(), Status> {
        let snapshot = storage.snapshot();
        let list = |plural| {
            let resource = meta::builtin("flowcontrol.apiserver.k8s.io", "v1", plural);
            storage
                .list_decoded(&snapshot, resource, "")
                .collect::<Result<Vec<_>, _>>()
        };
        let schemas = FlowSchemas::new(list("flowschemas")?, &list("prioritylevelconfigurations")?);
        *self.0.write() = schemas;
        Ok(())
    }
}
