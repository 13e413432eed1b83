//! The REST storage: implements the verbs of every resource.
//!
//! `generic` has the code that all resources share. What is specific to a resource is in `<group>/<resource>.rs`: its
//! [`Strategy`] and its subresources.

pub(crate) mod admissionregistration;
pub(crate) mod apiextensions;
pub(crate) mod apps;
pub(crate) mod authentication;
pub(crate) mod authorization;
pub(crate) mod batch;
pub(crate) mod certificates;
pub(crate) mod core;
pub(crate) mod flowcontrol;
pub(crate) mod generic;
pub(crate) mod networking;
pub(crate) mod resource;
pub(crate) mod review;

use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::auth::{MASTERS_GROUP, UserInfo};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use self::admissionregistration::validatingadmissionpolicy::ValidatingAdmissionPolicyStrategy;
use self::apiextensions::customresource::CustomResourceStrategy;
use self::apiextensions::customresourcedefinition::CrdStrategy;
use self::apps::deployment::DeploymentStrategy;
use self::batch::job::JobStrategy;
use self::certificates::certificatesigningrequest::CertificateSigningRequestStrategy;
use self::core::limitrange::LimitRangeStrategy;
use self::core::namespace::NamespaceStrategy;
use self::core::persistentvolume::PersistentVolumeStrategy;
use self::core::pod::PodStrategy;
use self::core::replicationcontroller::ReplicationControllerStrategy;
use self::core::resourcequota::ResourceQuotaStrategy;
use self::core::secret::SecretStrategy;
use self::core::service::ServiceStrategy;
use self::flowcontrol::FlowControlStrategy;
use self::generic::strategy::{DefaultStrategy, Strategy};
use self::networking::ipaddress::IpAddressStrategy;
use self::resource::resourceclaim::ResourceClaimStrategy;
use self::resource::resourceclaimtemplate::ResourceClaimTemplateStrategy;
use crate::admission::Admission;
use crate::aggregator::Aggregator;
use crate::authentication::Authenticator;
use crate::authentication::preconditions::AuthContext;
use crate::authorization::Authorizer;
use crate::discovery::{ResourceSet, ResourceSetCache};
use crate::flowcontrol::decode_budget::DecodeBudget;
use crate::metrics::Metrics;
use crate::options::{AuthOptions, Options};
use crate::request::Request;
use crate::request::negotiation::MediaTypeOptions;
use crate::request::path::{Query, Target};
use crate::request::recorder::Recorder;
use crate::response::RestResponse;
use crate::shutdown::Shutdown;
use crate::storage::client::StorageClient;

/// The REST storage of all resources.
pub(crate) struct Registry {
    pub(crate) storage: StorageClient,
    pub(crate) resource_sets: Arc<ResourceSetCache>,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) admission: Admission,
    pub(crate) aggregator: Aggregator,
    pub(crate) options: Options,
    pub(crate) auth_options: Arc<AuthOptions>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) decode_budget: DecodeBudget,
    pub(crate) shutdown: Shutdown,
}

/// Returns the strategy of a resource.
pub(crate) fn strategy_for(resource: &ApiResource) -> &'static dyn Strategy {
    if resource.custom.is_some() {
        return &CustomResourceStrategy;
    }
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "LimitRange") => &LimitRangeStrategy,
        ("", "Namespace") => &NamespaceStrategy,
        ("", "PersistentVolume") => &PersistentVolumeStrategy,
        ("", "Pod") => &PodStrategy,
        ("", "ReplicationController") => &ReplicationControllerStrategy,
        ("", "ResourceQuota") => &ResourceQuotaStrategy,
        ("", "Secret") => &SecretStrategy,
        ("", "Service") => &ServiceStrategy,
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy") => {
            &ValidatingAdmissionPolicyStrategy
        }
        ("apiextensions.k8s.io", "CustomResourceDefinition") => &CrdStrategy,
        ("apps", "Deployment") => &DeploymentStrategy,
        ("batch", "Job") => &JobStrategy,
        ("certificates.k8s.io", "CertificateSigningRequest") => &CertificateSigningRequestStrategy,
        ("flowcontrol.apiserver.k8s.io", _) => &FlowControlStrategy,
        ("networking.k8s.io", "IPAddress") => &IpAddressStrategy,
        ("resource.k8s.io", "ResourceClaim") => &ResourceClaimStrategy,
        ("resource.k8s.io", "ResourceClaimTemplate") => &ResourceClaimTemplateStrategy,
        _ => &DefaultStrategy,
    }
}

impl Registry {
    /// Handles any resource request except a watch.
    pub(crate) async fn handle(&self, request: &Request) -> Result<RestResponse, Status> {
        match (request.verb, request.target.subresource.as_str()) {
            ("get" | "list", "") if !request.resource.is_stored() => {
                Box::pin(self.component_statuses(request)).await
            }
            ("get", "scale") => self.get_scale(request).await,
            ("get", _) => self.get(request).await,
            ("list", _) => self.list(request).await,
            ("create", "") if review::is_review(request) => Box::pin(self.review(request)).await,
            ("create", "token") => Box::pin(self.create_token(request)).await,
            // The future of a write is large. Box it, so that reads do not pay for its size.
            _ => Box::pin(self.mutate(request)).await,
        }
    }

    /// Returns a resource set that includes every CRD and APIService whose write was acknowledged before the call.
    pub(crate) async fn latest_resource_set(&self) -> Result<Arc<ResourceSet>, Status> {
        self.resource_sets.latest(&self.storage).await?;
        self.aggregator
            .reflector
            .wait_for_revision(self.storage.snapshot().revision)
            .await?;
        Ok(self.resource_sets.current())
    }

    /// Builds a request that the server makes on its own behalf.
    pub(crate) fn internal_request(
        &self,
        verb: &'static str,
        resource: &Arc<ApiResource>,
        namespace: &str,
        name: &str,
    ) -> Request {
        Request {
            auth: AuthContext {
                user: Arc::new(UserInfo::new("system:apiserver", &[MASTERS_GROUP])),
                ..AuthContext::default()
            },
            verb,
            resource: resource.clone(),
            target: Target {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                ..Target::default()
            },
            query: Query::parse(Some("fieldManager=holdfast")),
            output: MediaTypeOptions {
                now: self.storage.now(),
                ..MediaTypeOptions::default()
            },
            headers: Arc::default(),
            body: Bytes::new(),
            is_internal: true,
            bulkhead: None,
            deadline: None,
            recorder: Recorder::default(),
        }
    }
}
