# Services and their endpoints.
Service:
  - {check: service}
  - {at: spec.selector, check: labels}
  - {at: spec.sessionAffinity, oneOf: [ClientIP, None]}
  - {at: spec.sessionAffinityConfig.clientIP.timeoutSeconds, when: {is: {spec.sessionAffinity: [ClientIP]}}, least: 1, most: 86400, says: must be greater than 0 and less than 86400}
  - {at: spec.sessionAffinityConfig, when: {is: {spec.sessionAffinity: [None]}}, forbidden: must not be set when session affinity is None}
  - {at: spec, when: {not: {spec.type: [ExternalName]}}, check: clusterIps}
  - {at: "spec.ipFamilies[]", when: {not: {spec.type: [ExternalName]}}, oneOf: [IPv4, IPv6]}
  - {at: spec.ipFamilies, when: {not: {spec.type: [ExternalName]}}, check: unique}
  - {at: spec.ipFamilyPolicy, when: {not: {spec.type: [ExternalName]}}, oneOf: [PreferDualStack, RequireDualStack, SingleStack]}
  - {at: "spec.externalIPs[]", check: nonSpecialIp}
  - {at: spec.type, oneOf: [ClusterIP, ExternalName, LoadBalancer, NodePort]}
  - {at: spec, check: duplicatePorts}
  - {at: spec, check: sourceRanges}
  - {at: spec.allocateLoadBalancerNodePorts spec.loadBalancerClass, when: {not: {spec.type: [LoadBalancer]}}, forbidden: may only be used when `type` is 'LoadBalancer'}
  - {at: spec.loadBalancerClass, check: qualified}
  - {at: spec, check: trafficPolicy}
  - {at: spec.internalTrafficPolicy, oneOf: [Cluster, Local]}
  - {at: spec.trafficDistribution, oneOf: [PreferClose, PreferSameNode, PreferSameZone]}
Service status:
  - {at: status.loadBalancer.ingress, when: {not: {spec.type: [LoadBalancer]}}, forbidden: may only be used when `spec.type` is 'LoadBalancer'}
  - {at: "status.loadBalancer.ingress[]", check: LoadBalancerIngress}
ServicePort:
  - {at: port!, check: port}
  - {at: protocol, oneOf: [SCTP, TCP, UDP]}
  - {at: targetPort, check: portOrName}
  - {at: appProtocol, check: qualified}
LoadBalancerIngress:
  - {check: LoadBalancerAddress}
  - {at: ipMode, when: {lacks: [ip]}, forbidden: may not be specified when `ip` is not set}
  - {at: ipMode, oneOf: [Proxy, VIP]}
LoadBalancerAddress:
  - {at: ip, check: ip}
  - {at: hostname, check: subdomain}
  - {at: hostname, check: notAnIp}
Endpoints:
  - {at: "subsets[]", check: EndpointSubset}
EndpointSubset:
  - {when: {lacks: [addresses, notReadyAddresses]}, required: must specify `addresses` or `notReadyAddresses`}
  - {at: "addresses[] notReadyAddresses[]", check: EndpointAddress}
  - {at: ports, check: endpointPorts}
EndpointPort:
  - {at: port!, check: port}
  - {at: protocol, oneOf: [SCTP, TCP, UDP]}
  - {at: appProtocol, check: qualified}
EndpointAddress:
  - {at: ip!, check: nonSpecialIp}
  - {at: hostname, check: label}
  - {at: nodeName, check: host}
discovery.k8s.io/EndpointSlice:
  - {check: slice}
Endpoint:
  - {at: nodeName, check: host}
  - {at: hostname, check: hostLabel}
  - {at: hints.forZones hints.forNodes, maxItems: 8, uniqueBy: name}
  - {at: "hints.forZones[].name", check: labelValue}
  - {at: "hints.forNodes[].name!", check: host}
networking.k8s.io/IPAddress:
  - {check: ipAddress}
  - {at: spec.parentRef, required: "", immutable: true}
  - {at: spec.parentRef.group, check: subdomain}
  - {at: "spec.parentRef?.resource spec.parentRef?.name", required: "", check: path}
  - {at: spec.parentRef.namespace, check: path}
networking.k8s.io/ServiceCIDR:
  - {at: spec.cidrs, required: at least one CIDR required, check: ipPair}
  - {at: "spec.cidrs[]", check: canonicalPrefix}
  - {check: serviceCidr}

# Ingresses.
networking.k8s.io/Ingress:
  - {at: spec, when: {lacks: [spec.rules, spec.defaultBackend]}, check: emptyIngress}
  - {at: spec.defaultBackend, check: backend}
  - {at: "spec.rules[]", check: IngressRule}
  - {at: "spec.tls[]", check: IngressTLS}
  - {at: spec.ingressClassName, check: host}
  - {check: ingressClassAnnotation}
networking.k8s.io/Ingress status:
  - {at: "status.loadBalancer.ingress[]", check: LoadBalancerAddress}
IngressRule:
  - {at: host, check: ingressHost}
  - {at: "http?.paths", required: ""}
  - {at: "http.paths[]", check: HTTPIngressPath}
HTTPIngressPath:
  - {at: pathType, required: pathType must be specified, oneOf: [Exact, ImplementationSpecific, Prefix]}
  - {at: path!, when: {is: {pathType: [Exact, Prefix]}}, check: exactPath}
  - {at: path, when: {is: {pathType: [ImplementationSpecific]}}, check: absolutePath}
  - {at: backend!, check: backend}
IngressTLS:
  - {at: "hosts[]", check: wildcardHost}
  - {at: secretName, check: subdomain}
networking.k8s.io/IngressClass:
  - {at: spec.controller, required: "", maxBytes: 250, check: domainPath}
  - {at: spec.parameters.apiGroup, check: host}
  - {at: "spec.parameters?.kind spec.parameters?.name", required: "", check: path}
  - {at: spec.parameters.scope, oneOf: [Cluster, Namespace]}
  - {at: spec.parameters.namespace, when: {is: {spec.parameters.scope: [Namespace]}}, required: "`parameters.scope` is set to 'Namespace'", check: label}
  - {at: spec.parameters.namespace, when: {is: {spec.parameters.scope: [Cluster]}}, forbidden: "`parameters.scope` is set to 'Cluster'"}
  - {at: spec.controller, immutable: true}

# Network policies.
networking.k8s.io/NetworkPolicy:
  - {at: spec.podSelector, check: selector}
  - {at: "spec.ingress[]", check: NetworkPolicyIngressRule}
  - {at: "spec.egress[]", check: NetworkPolicyEgressRule}
  - {at: spec.policyTypes, check: policyTypes}
NetworkPolicyIngressRule:
  - {at: "ports[]", check: NetworkPolicyPort}
  - {at: "from[]", check: NetworkPolicyPeer}
NetworkPolicyEgressRule:
  - {at: "ports[]", check: NetworkPolicyPort}
  - {at: "to[]", check: NetworkPolicyPeer}
NetworkPolicyPort:
  - {at: protocol, oneOf: [TCP, UDP, SCTP]}
  - {at: endPort, when: {lacks: [port]}, invalid: may not be specified when `port` is not specified}
  - {when: {has: [port]}, check: policyPort}
NetworkPolicyPeer:
  - {at: podSelector namespaceSelector, check: selector}
  - {at: ipBlock, check: ipBlock}
  - {when: {has: [ipBlock, podSelector]}, forbidden: may not specify both ipBlock and another peer}
  - {when: {has: [ipBlock, namespaceSelector]}, forbidden: may not specify both ipBlock and another peer}
  - {when: {lacks: [ipBlock, podSelector, namespaceSelector]}, required: must specify a peer}
