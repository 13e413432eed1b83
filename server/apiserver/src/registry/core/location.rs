//! Finds the backend of a request for `log`, `exec`, `attach`, `portforward` or `proxy`.

use std::net::IpAddr;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Reason, Status};
use holdfast_machinery::printers::parse_timestamp;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::meta;
use crate::proxy::authority;
use crate::registry::Registry;
use crate::request::path::{Query, Target};
use crate::storage::list::TimeSlice;

/// The port of a kubelet whose node does not report one.
const DEFAULT_KUBELET_PORT: i64 = 10250;

const MAX_PORT_NAME_LENGTH: usize = 63;

/// The streams of `exec` and `attach`, as options and as parameters of the kubelet.
const STREAMS: [(&str, &str); 4] = [
    ("stdin", "input"),
    ("stdout", "output"),
    ("stderr", "error"),
    ("tty", "tty"),
];

/// The backend of a `proxy` request.
pub(crate) struct ProxyLocation {
    /// The scheme and the authority.
    pub(crate) origin: String,
    pub(crate) is_kubelet: bool,
}

/// Returns the object that admission sees for a connection, such as `PodExecOptions`. `path` follows `proxy`.
pub(crate) fn connect_options(kind: &str, query: &Query, path: &str) -> Result<Value, Status> {
    let mut options = json!({ "apiVersion": "v1", "kind": kind });
    match kind {
        "PodPortForwardOptions" => {
            for port in query.get_all("ports").flat_map(|ports| ports.split(',')) {
                let port: u16 = port
                    .parse()
                    .map_err(|_| Status::bad_request(format!("invalid port {port:?}")))?;
                meta::push(&mut options["ports"], json!(port));
            }
        }
        "PodExecOptions" | "PodAttachOptions" => {
            for (name, _) in STREAMS.iter().filter(|(name, _)| query.is_true(name)) {
                options[*name] = json!(true);
            }
            if !query.get("container").is_empty() {
                options["container"] = json!(query.get("container"));
            }
            if kind == "PodExecOptions" {
                options["command"] = query.get_all("command").collect();
            }
        }
        _ => options["path"] = json!(path),
    }
    Ok(options)
}

impl Registry {
    /// Returns the URL of a container's log, or `None` if the pod has no node yet.
    pub(crate) fn log_location(
        &self,
        target: &Target,
        query: &Query,
    ) -> Result<Option<String>, Status> {
        let parameters = log_parameters(&target.name, query)?;
        let pod = self.get_core("pods", &target.namespace, &target.name)?;
        let container = container_name(&pod, query.get("container"))?;
        let Some(node) = pod["spec"]["nodeName"].as_str() else {
            return Ok(None);
        };
        let (
            origin,
            Target {
                namespace, name, ..
            },
        ) = (self.kubelet_origin(node)?, target);
        Ok(Some(format!(
            "{origin}/containerLogs/{namespace}/{name}/{container}?{parameters}"
        )))
    }

    /// Returns the URL for `exec`, `attach` or `portforward`.
    pub(crate) fn stream_location(
        &self,
        target: &Target,
        options: &Value,
    ) -> Result<String, Status> {
        let Target {
            namespace,
            name,
            subresource,
            ..
        } = target;
        let pod = self.get_core("pods", namespace, name)?;
        let mut query = form_urlencoded::Serializer::new(String::new());
        let path = if subresource == "portforward" {
            let ports: Vec<_> = options["ports"]
                .items()
                .iter()
                .map(Value::to_string)
                .collect();
            query.extend_pairs((!ports.is_empty()).then(|| ("port", ports.join(","))));
            format!("portForward/{namespace}/{name}")
        } else {
            query.extend_pairs(
                options["command"]
                    .items()
                    .iter()
                    .map(|argument| ("command", argument.text())),
            );
            query.extend_pairs(
                STREAMS
                    .iter()
                    .filter(|(option, _)| options[*option] == true)
                    .map(|(_, name)| (name, "1")),
            );
            format!(
                "{subresource}/{namespace}/{name}/{}",
                container_name(&pod, options["container"].text())?
            )
        };
        let node = pod["spec"]["nodeName"].as_str();
        let node = node.ok_or_else(|| {
            Status::bad_request(format!("pod {name} does not have a host assigned"))
        })?;
        Ok(format!(
            "{}/{path}?{}",
            self.kubelet_origin(node)?,
            query.finish()
        ))
    }

    /// Returns the backend of a node, a pod or a Service. Its name in the path is `[scheme:]name[:port]`.
    pub(crate) async fn proxy_location(&self, target: &Target) -> Result<ProxyLocation, Status> {
        let invalid = || {
            Status::bad_request(format!(
                "invalid {} request {:?}",
                target.plural.trim_end_matches('s'),
                target.name
            ))
        };
        let (scheme, name, port) = match target.name.split(':').collect::<Vec<_>>()[..] {
            [name] => ("http", name, ""),
            [name, port] | ["", name, port] => ("http", name, port),
            [scheme @ ("http" | "https"), name, port] => (scheme, name, port),
            _ => return Err(invalid()),
        };
        // The port is repeated in every link of a rewritten page.
        if name.is_empty()
            || port.len() > MAX_PORT_NAME_LENGTH
            || target.plural != "services" && !port.is_empty() && port.parse::<u16>().is_err()
        {
            return Err(invalid());
        }
        let authority = match &*target.plural {
            "nodes" => {
                let (host, kubelet_port) = self.kubelet_address(name)?;
                if port.is_empty() || port == kubelet_port {
                    return Ok(ProxyLocation {
                        origin: self.kubelet_origin(name)?,
                        is_kubelet: true,
                    });
                }
                authority(&host, port)
            }
            "pods" => pod_authority(&self.get_core("pods", &target.namespace, name)?, port)?,
            _ => {
                self.service_authority(&target.namespace, name, port)
                    .await?
            }
        };
        Ok(ProxyLocation {
            origin: format!("{scheme}://{authority}"),
            is_kubelet: false,
        })
    }

    /// Returns the address and the named port of a random endpoint of a Service that is ready and eligible.
    pub(crate) async fn ready_endpoint(
        &self,
        namespace: &str,
        service: &str,
        port_name: &str,
        is_eligible: impl Fn(&Value) -> bool,
    ) -> Result<Option<String>, Status> {
        let slices = meta::builtin("discovery.k8s.io", "v1", "endpointslices");
        let (mut found, mut highest_rank, mut time) = (None, [0; 4], TimeSlice::start());
        for slice in self
            .storage
            .list_decoded(&self.storage.snapshot(), slices, namespace)
        {
            let slice = slice?;
            let port = slice["ports"]
                .items()
                .iter()
                .find(|port| port["name"].text() == port_name);
            if let Some(port) = port
                .filter(|_| slice["metadata"]["labels"]["kubernetes.io/service-name"] == service)
            {
                for endpoint in slice["endpoints"].items() {
                    let rank = meta::random();
                    if rank >= highest_rank
                        && endpoint["conditions"]["ready"] != false
                        && is_eligible(endpoint)
                    {
                        highest_rank = rank;
                        found = Some(authority(
                            endpoint["addresses"][0].text(),
                            &port["port"].to_string(),
                        ));
                    }
                    time.yield_if_used().await;
                }
            }
            time.yield_if_used().await;
        }
        Ok(found)
    }

    /// Returns a random endpoint. It must be a pod of the namespace: whoever can write EndpointSlices could otherwise
    /// reach any address through the server.
    async fn service_authority(
        &self,
        namespace: &str,
        name: &str,
        port: &str,
    ) -> Result<String, Status> {
        let unavailable = |message| Status::new(Reason::ServiceUnavailable, message);
        let mut port_name = port.to_owned();
        if let Ok(number) = port.parse::<i64>() {
            let service = self.get_core("services", namespace, name)?;
            let found = service["spec"]["ports"]
                .items()
                .iter()
                .find(|port| port["port"] == number);
            let found = found.ok_or_else(|| {
                unavailable(format!(
                    "no service port {number} found for service {name:?}"
                ))
            })?;
            found["name"].text().clone_into(&mut port_name);
        }
        let is_pod = |endpoint: &Value| {
            let pod = self
                .get_core("pods", namespace, endpoint["targetRef"]["name"].text())
                .unwrap_or_default();
            endpoint["targetRef"]["namespace"] == namespace
                && pod["status"]["podIPs"]
                    .items()
                    .iter()
                    .any(|ip| ip["ip"] == endpoint["addresses"][0])
        };
        let found = self
            .ready_endpoint(namespace, name, &port_name, is_pod)
            .await?;
        found.ok_or_else(|| unavailable(format!("no endpoints available for service {name:?}")))
    }

    fn kubelet_origin(&self, node: &str) -> Result<String, Status> {
        let (host, port) = self.kubelet_address(node)?;
        Ok(format!("https://{}", authority(&host, &port)))
    }

    fn kubelet_address(&self, name: &str) -> Result<(String, String), Status> {
        let status = self.get_core("nodes", "", name)?["status"].take();
        let types = &self.auth_options.proxy.kubelet_address_types;
        let found = types.iter().find_map(|wanted| {
            status["addresses"]
                .items()
                .iter()
                .find(|address| address["type"] == *wanted)
        });
        let host = found.ok_or_else(|| {
            Status::internal_error(&format!(
                "node {name} has no address of the types {}",
                types.join(", ")
            ))
        })?["address"]
            .text();
        // Anything else could change the path of the URL.
        if host.parse::<IpAddr>().is_err()
            && !host
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        {
            return Err(Status::bad_request(format!(
                "node {name} has the invalid address {host:?}"
            )));
        }
        let port = status["daemonEndpoints"]["kubeletEndpoint"]["Port"]
            .as_i64()
            .filter(|port| *port > 0);
        Ok((
            host.to_owned(),
            port.unwrap_or(DEFAULT_KUBELET_PORT).to_string(),
        ))
    }

    fn get_core(&self, plural: &str, namespace: &str, name: &str) -> Result<Value, Status> {
        match self
            .storage
            .get_builtin(&self.storage.snapshot(), ("", plural), namespace, name)?
            .1
        {
            Value::Null => Err(Status::not_found(meta::object_ref(
                meta::builtin("", "v1", plural),
                name,
            ))),
            object => Ok(object),
        }
    }
}

/// The port defaults to the first one that a container declares.
fn pod_authority(pod: &Value, port: &str) -> Result<String, Status> {
    let address = pod["status"]["podIP"].text();
    if address.parse::<IpAddr>().is_err() {
        return Err(Status::bad_request(
            "address not allowed: the pod has no IP",
        ));
    }
    let declared = pod["spec"]["containers"]
        .items()
        .iter()
        .find_map(|container| container["ports"][0]["containerPort"].as_i64());
    Ok(match declared.filter(|_| port.is_empty()) {
        Some(declared) => authority(address, &declared.to_string()),
        None => authority(address, port),
    })
}

/// Checks the name of a container. It may be omitted if the pod has only one.
fn container_name<'a>(pod: &'a Value, requested: &'a str) -> Result<&'a str, Status> {
    let lists = ["initContainers", "containers", "ephemeralContainers"]
        .map(|list| pod["spec"][list].items());
    let names: Vec<_> = lists
        .into_iter()
        .flatten()
        .map(|container| container["name"].text())
        .collect();
    let pod = meta::field(pod, "name");
    Err(Status::bad_request(match (requested, lists[1]) {
        ("", [only]) => return Ok(only["name"].text()),
        ("", _) => format!(
            "a container name must be specified for pod {pod}, choose one of: [{}]",
            names.join(" ")
        ),
        _ if names.contains(&requested) => return Ok(requested),
        _ => format!("container {requested} is not valid for pod {pod}"),
    }))
}

/// Validates `PodLogOptions`, and returns them as the query for a kubelet.
fn log_parameters(pod: &str, query: &Query) -> Result<String, Status> {
    let (mut parameters, mut errors) =
        (form_urlencoded::Serializer::new(String::new()), Vec::new());
    for name in ["follow", "previous", "timestamps"] {
        parameters.extend_pairs(query.is_true(name).then_some((name, "true")));
    }
    for (name, least, detail) in [
        ("limitBytes", 1, "must be greater than 0"),
        ("sinceSeconds", 1, "must be greater than 0"),
        ("tailLines", 0, "must be greater than or equal to 0"),
    ] {
        if query.contains(name) {
            let number = query
                .get_int(name)
                .ok_or_else(|| Status::bad_request(format!("{name} must be an integer")))?;
            errors.extend(
                (number < least)
                    .then(|| FieldError::new(name, ErrorType::Invalid, detail).with_value(number)),
            );
            parameters.append_pair(name, &number.to_string());
        }
    }
    if !query.get("sinceTime").is_empty() {
        parse_timestamp(query.get("sinceTime"))
            .ok_or_else(|| Status::bad_request("sinceTime must be an RFC 3339 timestamp"))?;
        parameters.append_pair("sinceTime", query.get("sinceTime"));
        let detail = "at most one of `sinceTime` or `sinceSeconds` may be specified";
        errors.extend(
            query
                .contains("sinceSeconds")
                .then(|| FieldError::new("", ErrorType::Forbidden, detail)),
        );
    }
    errors.extend(
        query
            .contains("stream")
            .then(|| FieldError::new("stream", ErrorType::Forbidden, "may not be specified")),
    );
    match errors.is_empty() {
        true => Ok(parameters.finish()),
        false => Err(meta::invalid(
            &ApiResource::of_subresource("", "PodLogOptions"),
            pod,
            &errors,
        )),
    }
}
