//! Maps the check names in `data/rules/` to functions.

use super::admission_policy;
use super::batch;
use super::certificates;
use super::cluster;
use super::config;
use super::container;
use super::devices;
use super::error_list::ErrorList;
use super::event;
use super::field::Field;
use super::flowcontrol;
use super::ip;
use super::job_status;
use super::labels;
use super::metadata;
use super::names;
use super::network;
use super::pod;
use super::pod_status;
use super::rbac;
use super::registration;
use super::resources::{self, Context};
use super::scheduling;
use super::security;
use super::service;
use super::storage;
use super::volume;
use super::warnings;
use super::workload;
use crate::scheme::api_resource::NameRule;

/// Checks a value.
pub(super) type Check = fn(&Field<'_>, &mut ErrorList);

/// Checks an object, with access to the old object on update.
pub(super) type Comparison = fn(&Field<'_>, Option<&Field<'_>>, &mut ErrorList);

/// Looks up a value check by name.
pub(super) fn check(name: &str) -> Option<Check> {
    let check: Check = match name {
        // Strings and numbers.
        "label" => |field, errs| errs.check_name(field, NameRule::Label),
        "subdomain" => |field, errs| errs.check_name(field, NameRule::Subdomain),
        "path" => |field, errs| errs.check_name(field, NameRule::Path),
        "host" => |field, errs| errs.invalid_each(field, names::subdomain(field.as_str())),
        "hostLabel" => |field, errs| errs.invalid_each(field, names::label(field.as_str())),
        "namePrefix" => |field, errs| {
            errs.invalid_each(
                field,
                names::generate_name_errors(NameRule::Subdomain, field.as_str()),
            )
        },
        "labelValue" => |field, errs| errs.invalid_each(field, names::label_value(field.as_str())),
        "domainPath" => network::check_domain_path,
        "notAnIp" => network::check_not_ip,
        "signerName" => certificates::check_signer_name,
        "driverName" => storage::check_driver_name,
        "nonNegativeQuantity" => resources::check_non_negative,
        "positiveQuantity" => resources::check_positive,
        "containerResourceName" => {
            |field, errs| resources::check_name(field, field.as_str(), Context::Container, errs)
        }
        "extendedResourceName" => resources::check_extended_name,
        "finalizer" => metadata::check_finalizer,
        "qualified" => |field, errs| errs.invalid_each(field, names::qualified(field.as_str())),
        "configKey" => |field, errs| errs.invalid_each(field, names::config_key(field.as_str())),
        "envVarName" => |field, errs| errs.invalid_each(field, names::env_var(field.as_str())),
        "port" => |field, errs| errs.check_port(field),
        "portOrName" => |field, errs| errs.check_port_or_name(field),
        "positive" => |field, errs| errs.check_positive(field),
        "intOrPercent" => |field, errs| errs.check_int_or_max_100_percent(field),
        "ip" => ip::check,
        "nonSpecialIp" => ip::check_non_special,
        "cidr" => ip::check_cidr,
        "absolutePath" => volume::check_absolute,
        "relativePath" => volume::check_relative,
        "descendingPath" => volume::check_descending,
        "noBacksteps" => volume::check_no_backsteps,
        // Lists and maps.
        "unique" => |list, errs| errs.check_unique(list.items()),
        "wildcardAlone" => flowcontrol::check_wildcard,
        "userAnnotations" => labels::check_user_annotations,
        "claimMetadata" => metadata::check_template,
        "ipPair" => ip::check_pair,
        "canonicalPrefix" => ip::check_canonical_cidr,
        "interfaceAddress" => ip::check_interface_address,
        "labels" => labels::check,
        "selector" => labels::check_selector,
        "podResources" => resources::check_pod_level,
        "overhead" => resources::check_overhead,
        "quotaResources" => |map, errs| resources::check_all(map, Context::Quota, errs),
        "nodeResources" => cluster::check_node_resources,
        // Pods.
        "template" => pod::check_template,
        "hostNetwork" => pod::check_host_network,
        "sysctlName" => security::check_sysctl_name,
        "windowsUser" => security::check_windows_user,
        "podSecurity" => security::check_pod_spec,
        "dns" => pod::check_dns,
        "searches" => pod::check_searches,
        "schedulingGates" => pod::check_gates,
        "containerPorts" => container::check_ports,
        "requiredPort" => container::check_required_port,
        "envVarSource" => container::check_sources,
        "envFieldRef" => |field, errs| container::check_field(field, &container::ENV_FIELDS, errs),
        "volumeFieldRef" => {
            |field, errs| container::check_field(field, &container::VOLUME_FIELDS, errs)
        }
        "resourceFieldRef" => container::check_resource,
        "projectedPaths" => volume::check_projected_paths,
        "flexOptions" => volume::check_flex_options,
        "trustBundleRef" => certificates::check_bundle_reference,
        "podCertificateLifetime" => certificates::check_max_expiration,
        "labelKeys" => scheduling::check_label_keys,
        "envFrom" => container::check_env_from,
        "headers" => container::check_headers,
        "tolerationValue" => scheduling::check_toleration,
        "taints" => scheduling::check_taints,
        "weight" => scheduling::check_weight,
        "nodeTerm" => scheduling::check_required_term,
        "preferredNodeTerm" => scheduling::check_preferred_term,
        "termNamespaces" => scheduling::check_namespaces,
        "topologySpread" => scheduling::check_topology_spread,
        // Workloads.
        "templateLabels" => workload::check_labels,
        "controllerTemplateLabels" => workload::check_map_selector,
        "deploymentStrategy" => workload::reject_deployment_strategy,
        "rollingDeployment" => workload::check_rolling_deployment,
        "progressDeadline" => workload::check_deadline,
        "daemonSetStrategy" => workload::reject_daemon_set_strategy,
        "rollingDaemonSet" => workload::check_rolling_daemon_set,
        "rollingStatefulSet" => workload::check_rolling_stateful_set,
        "maxReplicas" => workload::check_max_replicas,
        "scaleTarget" => |field, errs| {
            workload::check_reference(
                field,
                field.at("kind").as_str() == "ReplicationController",
                errs,
            )
        },
        "describedObject" => |field, errs| workload::check_reference(field, true, errs),
        "scaleToZero" => workload::check_scale_to_zero,
        "statefulSetTemplate" => workload::check_stateful_set_template,
        "metric" => workload::check_metric,
        "jobRestartPolicy" => batch::check_restart_policy,
        "jobIndexes" => batch::check_indexes,
        "podFailurePolicy" => batch::check_pod_failure_policy,
        "timeZone" => batch::check_zone,
        // Storage.
        "accessModes" => storage::check_modes,
        "capacity" => storage::check_capacity,
        "volumeSource" => storage::check_source,
        "recycledPath" => storage::check_recycled,
        "storageRequest" => storage::check_storage_request,
        "dataSources" => storage::check_data_sources,
        "allocatedStorage" => storage::check_allocated,
        "topologyKeys" => storage::check_topology_keys,
        "attachmentMetadata" => storage::check_attachment_metadata,
        "provisioner" => storage::check_provisioner,
        "parameters" => storage::check_parameters,
        // Networking.
        "duplicatePorts" => service::check_duplicate_ports,
        "clusterIps" => service::check_addresses,
        "sourceRanges" => service::check_source_ranges,
        "trafficPolicy" => service::check_traffic,
        "endpointPorts" => service::check_endpoint_ports,
        "emptyIngress" => network::reject_empty_ingress,
        "ingressHost" => network::check_ingress_host,
        "wildcardHost" => network::check_host,
        "exactPath" => network::check_path,
        "backend" => network::check_backend,
        "policyTypes" => network::check_policy_types,
        "policyPort" => network::check_policy_port,
        "ipBlock" => network::check_block,
        // Other resources.
        "nonResourceRule" => rbac::check_paths,
        "taintAnnotation" => scheduling::check_taint_annotation,
        "declaredFeatures" => cluster::check_declared_features,
        "flowVerbs" => flowcontrol::check_verbs,
        "flowNamespaces" => flowcontrol::check_namespaces,
        "nonResourceUrls" => flowcontrol::check_urls,
        "handSize" => flowcontrol::check_hand_size,
        "selectorRequirement" => labels::check_any_requirement,
        // Devices.
        "poolName" => devices::check_pool_name,
        "attributeName" => devices::check_fully_qualified_name,
        "deviceSelector" => devices::check_selector_expression,
        "deviceData" => devices::check_data,
        "requestNames" => devices::check_request_references,
        "counters" => devices::check_counters,
        "bindingConditions" => devices::check_binding_conditions,
        "sliceNodes" => devices::check_node_selection,
        "device" => devices::check_device,
        "scopes" => cluster::check_scopes,
        "selectedScopes" => cluster::check_selected_scopes,
        "limits" => cluster::check_limits,
        // Warnings.
        "canonicalIp" => warnings::network::check_address,
        "canonicalCidr" => warnings::network::check_range,
        "loadBalancerIps" => warnings::network::check_load_balancer,
        "endpointsIps" => warnings::network::check_endpoints,
        "nodeLabelKey" => warnings::labels::check_named,
        "topologyLabelKey" => warnings::labels::check_key,
        "nodeLabels" => warnings::labels::check,
        "runtimeClassLabels" => warnings::labels::check_runtime,
        "topologyLabels" => warnings::labels::check_topology,
        "preferredNodes" => warnings::labels::check_term,
        "podName" => warnings::pods::check_name,
        "appArmorProfiles" => warnings::pods::check_profiles,
        "podContainers" => warnings::pods::check_containers,
        "volumePaths" => warnings::pods::check_paths,
        "duplicateNames" => warnings::pods::check_duplicates,
        "largeJob" => warnings::check_job,
        "integerBytes" => warnings::check_bytes,
        "requestsAndLimits" => warnings::check_quota,
        "certificate" => warnings::check_certificate,
        "lowercaseDriver" => warnings::check_driver,
        _ => return None,
    };
    Some(check)
}

/// Looks up an object check by name.
pub(super) fn comparison(name: &str) -> Option<Comparison> {
    let check: Comparison = match name {
        "pod" => pod::check,
        "replicaStatus" => workload::check_replica_status,
        "podStatus" => pod_status::check,
        "jobStatus" => job_status::check,
        "job" => batch::check_job,
        "schedule" => batch::check_schedule,
        "cronJob" => batch::check_cron_job,
        "service" => service::check,
        "slice" => service::check_slice,
        "volumeUpdate" => storage::check_volume,
        "claimUpdate" => storage::check_claim,
        "roleRefUpdate" => rbac::check_role,
        "nodeUpdate" => cluster::check_node,
        "scopesUpdate" => cluster::check_scope_update,
        "priorityClass" => cluster::check_priority_class,
        "trustBundle" => certificates::check_trust_bundle,
        "signingRequest" => certificates::check_signing_request,
        "approval" => certificates::check_approval,
        "signing" => certificates::check_signing,
        "podCertificateRequest" => certificates::check_pod_request,
        "podCertificateStatus" => certificates::check_pod_request_status,
        "claimStatus" => devices::check_claim_status,
        "csiNodeUpdate" => storage::check_csi_node,
        "serviceCidr" => network::check_service_cidr,
        "ipAddress" => network::check_ip_address,
        "ingressClassAnnotation" => network::check_class_annotation,
        "migrationStatus" => cluster::check_migration_status,
        "configMap" => config::check_config_map,
        "secret" => config::check_secret,
        "coreEvent" => event::check_core,
        "event" => event::check,
        "apiService" => registration::check_api_service,
        "webhooks" => registration::check_webhooks,
        "validatingPolicy" => admission_policy::check_validating_policy,
        "mutatingPolicy" => admission_policy::check_mutating_policy,
        "validatingBinding" => admission_policy::check_validating_binding,
        "mutatingBinding" => admission_policy::check_mutating_binding,
        // Warnings.
        "workloadName" => warnings::check_name,
        "oldTemplate" => warnings::check_old_template,
        "statefulSetTemplates" => warnings::check_stateful_set,
        "cronJobWarnings" => warnings::check_cron_job,
        "endpointSliceIps" => warnings::network::check_slice,
        "mountableSecrets" => warnings::check_service_account,
        "webhooksWithoutEffect" => warnings::check_admission,
        _ => return None,
    };
    Some(check)
}
