//! The names that checks in code have in `data/rules.yaml` and `data/warnings.yaml`.

use super::place::Place;
use super::report::Report;
use super::resources::{self, Owner};
use super::{
    access, address, batch, cluster, config, container, event, extension, labels, names, network,
    pod, scheduling, service, storage, volume, warnings, workload,
};
use crate::apiextensions::crd;
use crate::scheme::kind::NameRule;

/// Checks a value.
pub(super) type Check = fn(&Place<'_>, &mut Report);

/// Checks a new object, or one that replaces an old one.
pub(super) type Comparison = fn(&Place<'_>, Option<&Place<'_>>, &mut Report);

/// The check of a value that has a name.
pub(super) fn check(name: &str) -> Option<Check> {
    let check: Check = match name {
        // Texts and numbers.
        "label" => |place, report| report.check_name(place, NameRule::Label),
        "subdomain" => |place, report| report.check_name(place, NameRule::Subdomain),
        "path" => |place, report| report.check_name(place, NameRule::Path),
        "host" => |place, report| report.invalid_each(place, names::subdomain(place.text())),
        "qualified" => |place, report| report.invalid_each(place, names::qualified(place.text())),
        "configKey" => |place, report| report.invalid_each(place, names::config_key(place.text())),
        "variable" => |place, report| report.invalid_each(place, names::variable(place.text())),
        "port" => |place, report| report.check_port(place),
        "portOrName" => |place, report| report.check_port_or_name(place),
        "positive" => |place, report| report.check_positive(place),
        "upToWhole" => |place, report| report.check_share(place),
        "address" => address::check,
        "reachable" => address::check_reachable,
        "range" => address::check_any_range,
        "absolutePath" => volume::check_absolute,
        "relativePath" => volume::check_relative,
        "descendingPath" => volume::check_descending,
        "noBacksteps" => volume::check_no_backsteps,
        // Lists and maps.
        "unique" => |list, report| report.check_unique(list.items()),
        "uniqueNames" => |list, report| report.check_unique_names(list),
        "labels" => labels::check,
        "selector" => labels::check_selector,
        "resources" => |place, report| resources::check_requirements(place, Owner::Any, report),
        "amountsOfContainer" => |map, report| resources::check_all(map, Owner::Container, report),
        "amountsOfQuota" => |map, report| resources::check_all(map, Owner::Quota, report),
        "amountsOfNode" => cluster::check_node_amounts,
        // Pods.
        "template" => pod::check_template,
        "metadataOfTemplate" => pod::check_metadata,
        "hostNetwork" => pod::check_host_network,
        "sysctlName" => pod::check_sysctl_name,
        "dns" => pod::check_dns,
        "searches" => pod::check_searches,
        "schedulingGates" => pod::check_gates,
        "portsOfContainer" => container::check_ports,
        "neededPort" => container::check_needed_port,
        "sourcesOfVariable" => container::check_sources,
        "fieldOfPod" => container::check_field,
        "resourceOfContainer" => container::check_resource,
        "environments" => container::check_environments,
        "headers" => container::check_headers,
        "valueOfToleration" => scheduling::check_toleration,
        "taints" => scheduling::check_taints,
        "weight" => scheduling::check_weight,
        "nodeTerm" => scheduling::check_needed_term,
        "preferredNodeTerm" => scheduling::check_preferred_term,
        "namespacesOfTerm" => scheduling::check_namespaces,
        "spreading" => scheduling::check_spreading,
        // Kinds that make pods.
        "labelsOfTemplate" => workload::check_labels,
        "labelsOfController" => workload::check_plain_labels,
        "deploymentStrategy" => workload::refuse_strategy,
        "rollingDeployment" => workload::check_rolling_deployment,
        "progressDeadline" => workload::check_deadline,
        "daemonStrategy" => workload::refuse_daemon_strategy,
        "rollingDaemons" => workload::check_rolling_daemons,
        "rollingSet" => workload::check_rolling_set,
        "mostReplicas" => workload::check_most_replicas,
        "metric" => workload::check_metric,
        "endOfJob" => batch::check_end,
        "timeZone" => batch::check_zone,
        // Volumes.
        "accessModes" => storage::check_modes,
        "capacity" => storage::check_capacity,
        "sourceOfVolume" => storage::check_source,
        "recycledPath" => storage::check_recycled,
        "sizeOfClaim" => storage::check_claimed_size,
        "provisioner" => storage::check_provisioner,
        "parameters" => storage::check_parameters,
        // Networks.
        "useOfPorts" => service::check_uses,
        "addressesOfService" => service::check_addresses,
        "sourceRanges" => service::check_source_ranges,
        "trafficPolicy" => service::check_traffic,
        "portsOfEndpoints" => service::check_endpoint_ports,
        "emptyIngress" => network::refuse_empty,
        "hostOfIngress" => network::check_ingress_host,
        "wildcardHost" => network::check_host,
        "exactPath" => network::check_path,
        "backend" => network::check_backend,
        "controller" => network::check_controller,
        "policyTypes" => network::check_policy_types,
        "portOfPolicy" => network::check_policy_port,
        "ipBlock" => network::check_block,
        // The rest.
        "ruleForPaths" => access::check_paths,
        "scopes" => cluster::check_scopes,
        "selectedScopes" => cluster::check_selected_scopes,
        "limits" => cluster::check_limits,
        "namesOfDefinition" => crd::check_status,
        // Warnings.
        "formOfAddress" => warnings::network::check_address,
        "formOfRange" => warnings::network::check_range,
        "addressesOfBalancer" => warnings::network::check_balancer,
        "addressesOfEndpoints" => warnings::network::check_endpoints,
        "labelOfNodes" => warnings::labels::check_named,
        "labelOfClass" => warnings::labels::check_key,
        "labelsOfNodes" => warnings::labels::check,
        "labelsOfRuntime" => warnings::labels::check_runtime,
        "labelsOfTopology" => warnings::labels::check_topology,
        "preferredNodes" => warnings::labels::check_term,
        "nameOfPod" => warnings::pods::check_name,
        "profilesOfPod" => warnings::pods::check_profiles,
        "containersOfPod" => warnings::pods::check_containers,
        "pathsOfVolumes" => warnings::pods::check_paths,
        "repeatedNames" => warnings::pods::check_repeated,
        "largeJob" => warnings::check_job,
        "wholeBytes" => warnings::check_bytes,
        "requestsAndLimits" => warnings::check_quota,
        "certificate" => warnings::check_certificate,
        "podSecurityLabels" => warnings::check_pod_security,
        "lowercaseDriver" => warnings::check_driver,
        _ => return None,
    };
    Some(check)
}

/// The check of a whole object that has a name. It can also look at the old object, if there is one.
pub(super) fn comparison(name: &str) -> Option<Comparison> {
    let check: Comparison = match name {
        "pod" => pod::check,
        "counts" => workload::check_counts,
        "changeOfStatefulSet" => workload::check_stateful_set,
        "job" => batch::check_job,
        "schedule" => batch::check_schedule,
        "cronJob" => batch::check_cron_job,
        "service" => service::check,
        "slice" => service::check_slice,
        "changeOfVolume" => storage::check_volume,
        "changeOfClaim" => storage::check_claim,
        "changeOfRole" => access::check_role,
        "changeOfNode" => cluster::check_node,
        "changeOfScopes" => cluster::check_scope_change,
        "priorityClass" => cluster::check_priority_class,
        "trustBundleName" => config::check_trust_bundle_name,
        "configMap" => config::check_config_map,
        "secret" => config::check_secret,
        "eventOfCore" => event::check_core,
        "event" => event::check,
        "definition" => crd::check,
        "server" => extension::check_server,
        "webhooks" => extension::check_webhooks,
        // Warnings.
        "nameForPods" => warnings::check_name,
        "formerTemplate" => warnings::check_former,
        "templatesOfStatefulSet" => warnings::check_stateful_set,
        "warningsOfCronJob" => warnings::check_cron_job,
        "addressesOfSlice" => warnings::network::check_slice,
        "mountableSecrets" => warnings::check_account,
        "webhooksWithoutEffect" => warnings::check_admission,
        _ => return None,
    };
    Some(check)
}
