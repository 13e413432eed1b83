# Pods.
Pod:
  - {check: pod}
Pod binding:
  - {at: spec.nodeName, check: subdomain}
Pod status:
  - {at: "status.observedGeneration status.conditions[].observedGeneration", least: 0, says: must be a non-negative integer}
  - {at: "status.conditions[].type!", check: qualified}
  - {at: status.nominatedNodeName, check: subdomain}
  - {at: "status.podIPs[].ip! status.hostIPs[].ip!", check: ip}
  - {at: status.podIPs status.hostIPs, check: ipPair}
  - {at: status.resourceClaimStatuses, uniqueBy: name}
  - {at: "status.resourceClaimStatuses[].resourceClaimName", check: host}
  - {at: status.extendedResourceClaimStatus, check: PodExtendedResourceClaimStatus}
  - {at: "status.ephemeralContainerStatuses[].allocatedResourcesStatus", forbidden: must not be specified in container status}
  - {check: podStatus}
PodExtendedResourceClaimStatus:
  - {at: requestMappings, required: at least one request mapping is required, setBy: []}
  - {at: "requestMappings[].requestName!", check: hostLabel}
  - {at: resourceClaimName, required: "", check: subdomain}

# src/validation/pod.rs, pod_status.rs and container.rs invoke these rule sets.
ContainerStatus:
  - {at: user.linux.uid, least: 0, most: 4294967295}
  - {at: "user.linux.gid user.linux.supplementalGroups[]", least: 0, most: 2147483647}
  - {at: "allocatedResourcesStatus[].resources", uniqueBy: resourceID}
  - {at: "allocatedResourcesStatus[].resources[].health!", oneOf: [Healthy, Unhealthy, Unknown]}
  - {at: "allocatedResourcesStatus[].resources[].message", matches: ".", says: must be non-empty if specified, maxBytes: 1024}
PodSpec:
  - {at: resources, when: {is: {os.name: [windows]}}, forbidden: may not be set for a windows pod}
  - {at: resources.claims, forbidden: claims may not be set for Resources at pod-level}
  - {when: {has: [resources]}, check: podResources}
  - {when: {has: [hostNetwork]}, check: hostNetwork}
  - {at: restartPolicy, oneOf: [Always, OnFailure, Never]}
  - {at: dnsPolicy, oneOf: [ClusterFirstWithHostNet, ClusterFirst, Default, None]}
  - {at: nodeSelector, check: labels}
  - {at: securityContext, check: PodSecurityContext}
  - {check: podSecurity}
  - {at: shareProcessNamespace, when: {is: {shareProcessNamespace: ["true"], hostPID: ["true"]}}, invalid: ShareProcessNamespace and HostPID cannot both be enabled}
  - {at: hostNetwork hostPID hostIPC, when: {is: {hostUsers: ["false"]}}, forbidden: when `hostUsers` is false}
  - {at: affinity, check: Affinity}
  - {check: dns}
  - {at: "readinessGates[].conditionType!", check: qualified}
  - {at: schedulingGates, check: schedulingGates}
  - {at: topologySpreadConstraints, check: topologySpread}
  - {at: serviceAccountName nodeName, check: subdomain}
  - {at: activeDeadlineSeconds, least: 1, most: 2147483647}
  - {at: hostname subdomain, check: label}
  - {at: hostnameOverride, when: {is: {setHostnameAsFQDN: ["true"]}}, forbidden: may not be specified when setHostnameAsFQDN is true}
  - {at: hostnameOverride, when: {has: [hostNetwork]}, forbidden: may not be specified when hostNetwork is true}
  - {at: hostnameOverride, maxBytes: 64, check: host}
  - {at: "tolerations[]", check: Toleration}
  - {at: "hostAliases[]", check: HostAlias}
  - {at: priorityClassName, check: subdomain}
  - {at: runtimeClassName, check: host}
  - {at: preemptionPolicy, oneOf: [PreemptLowerPriority, Never]}
  - {at: overhead, check: overhead}
  - {at: "os?.name", required: "", oneOf: [linux, windows]}
  - {at: hostUsers hostPID hostIPC shareProcessNamespace, when: {is: {os.name: [windows]}}, forbidden: cannot be set for a windows pod}
PodDNSConfig:
  - {at: nameservers, most: 3, says: must not have more than 3 nameservers}
  - {at: "nameservers[]", check: ip}
  - {at: searches, most: 32, says: must not have more than 32 search paths}
  - {at: searches, check: searches}
  - {at: "options[]", check: PodDNSConfigOption}
PodDNSConfigOption:
  - {when: {lacks: [name]}, required: must not be empty}
HostAlias:
  - {at: ip!, check: ip}
  - {at: "hostnames[]", check: host}
PodResourceClaim:
  - {at: name, required: "", check: label}
  - {when: {has: [resourceClaimName, resourceClaimTemplateName]}, invalid: at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified}
  - {when: {lacks: [resourceClaimName, resourceClaimTemplateName]}, invalid: "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"}
  - {at: resourceClaimName resourceClaimTemplateName, check: host}
Container:
  - {at: name, required: "", check: label}
  - {at: image, required: ""}
  - {at: terminationMessagePolicy, oneOf: [File, FallbackToLogsOnError]}
  - {at: ports, check: containerPorts}
  - {at: "env[]", check: EnvVar}
  - {at: envFrom, check: envFrom}
  - {at: resizePolicy, setBy: [resourceName]}
  - {at: "resizePolicy[]", check: ContainerResizePolicy}
  - {at: securityContext, check: SecurityContext}
  - {at: restartPolicy, when: {has: [restartPolicyRules]}, required: must specify restartPolicy when restart rules are used}
  - {at: restartPolicyRules, maxItems: 20}
  - {at: "restartPolicyRules[]", check: ContainerRestartRule}
ContainerPort:
  - {at: containerPort!, check: requiredPort}
  - {at: hostPort, least: 1, most: 65535}
  - {at: protocol, oneOf: [SCTP, TCP, UDP]}
ContainerResizePolicy:
  - {at: resourceName, required: "", oneOf: [cpu, memory]}
  - {at: restartPolicy, required: "", oneOf: [NotRequired, RestartContainer]}
ContainerRestartRule:
  - {at: action!, oneOf: [Restart, RestartAllContainers]}
  - {at: exitCodes, required: must be specified}
  - {at: "exitCodes?.operator!", oneOf: [In, NotIn]}
  - {at: exitCodes.values, maxItems: 255}
EphemeralContainer:
  - {at: ports livenessProbe readinessProbe startupProbe lifecycle resizePolicy restartPolicy restartPolicyRules, forbidden: cannot be set for an Ephemeral Container}
  - {at: "resources.limits resources.requests resources.claims volumeMounts[].subPath volumeMounts[].subPathExpr", forbidden: cannot be set for an Ephemeral Container}
EnvVar:
  - {at: name, required: "", check: envVarName}
  - {at: valueFrom, check: EnvVarSource}
  - {check: envVarSource}
EnvVarSource:
  - {at: fieldRef, check: envFieldRef}
  - {at: resourceFieldRef, check: resourceFieldRef}
  - {at: configMapKeyRef secretKeyRef, check: SecretKeySelector}
  - {at: "fileKeyRef?.key", required: "", check: envVarName}
  - {at: "fileKeyRef?.path", required: "", check: noBacksteps}
EnvFromSource:
  - {at: prefix, check: envVarName}
  - {at: "configMapRef?.name secretRef?.name", required: "", check: namePrefix}
SecretKeySelector:
  - {at: name!, check: host}
  - {at: key, required: "", check: configKey}
Probe:
  - {at: initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold, least: 0}
  - {at: terminationGracePeriodSeconds, least: 1, says: must be greater than 0}
HTTPGetAction:
  - {at: port!, check: portOrName}
  - {at: scheme, oneOf: [HTTP, HTTPS]}
  - {at: httpHeaders, check: headers}

# Security contexts.
PodSecurityContext:
  - {at: "fsGroup runAsUser runAsGroup supplementalGroups[]", least: 0, most: 2147483647}
  - {at: fsGroupChangePolicy, oneOf: [Always, OnRootMismatch]}
  - {at: supplementalGroupsPolicy, oneOf: [Merge, Strict]}
  - {at: sysctls, uniqueBy: name}
  - {at: "sysctls[].name", required: "", check: sysctlName}
  - {at: seccompProfile, check: SeccompProfile}
  - {at: windowsOptions, check: WindowsSecurityContextOptions}
  - {at: appArmorProfile, check: AppArmorProfile}
  - {at: seLinuxChangePolicy, oneOf: [MountOption, Recursive]}
SecurityContext:
  - {at: runAsUser runAsGroup, least: 0, most: 2147483647}
  - {at: procMount, oneOf: [Default, Unmasked]}
  - {at: seccompProfile, check: SeccompProfile}
  - {at: windowsOptions, check: WindowsSecurityContextOptions}
  - {at: appArmorProfile, check: AppArmorProfile}
SeccompProfile:
  - {at: type, required: type is required when seccompProfile is set, oneOf: [Localhost, RuntimeDefault, Unconfined]}
  - {at: localhostProfile, when: {is: {type: [Localhost]}, lacks: [localhostProfile]}, required: must be set when seccomp type is Localhost}
  - {at: localhostProfile, when: {is: {type: [Localhost]}}, check: descendingPath}
  - {at: localhostProfile, when: {not: {type: [Localhost]}}, invalid: can only be set when seccomp type is Localhost}
AppArmorProfile:
  - {at: type, required: type is required when appArmorProfile is set, oneOf: [Localhost, RuntimeDefault, Unconfined]}
  - {at: localhostProfile, when: {is: {type: [Localhost]}}, required: must be set when AppArmor type is Localhost, maxBytes: 4095}
  - {at: localhostProfile, when: {is: {type: [Localhost]}}, matches: '^(?s:\S(.*\S)?)?$', says: must not be padded with whitespace}
  - {at: localhostProfile, when: {is: {type: [RuntimeDefault, Unconfined]}}, invalid: can only be set when AppArmor type is Localhost}
WindowsSecurityContextOptions:
  - {at: gmsaCredentialSpecName, check: host}
  - {at: gmsaCredentialSpec, matches: "(?s).", says: gmsaCredentialSpec cannot be an empty string, maxBytes: 65536}
  - {at: runAsUserName, check: windowsUser}

# Scheduling.
Toleration:
  - {at: key, check: qualified}
  - {at: operator!, when: {lacks: [key], not: {operator: [Exists]}}, invalid: 'operator must be Exists when `key` is empty, which means "match all values and all keys"'}
  - {at: effect!, when: {has: [tolerationSeconds], not: {effect: [NoExecute]}}, invalid: effect must be 'NoExecute' when `tolerationSeconds` is set}
  - {check: tolerationValue}
  - {at: effect, oneOf: [NoSchedule, PreferNoSchedule, NoExecute]}
Affinity:
  - {at: nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution, check: NodeSelector}
  - {at: "nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[]", check: PreferredSchedulingTerm}
  - {at: podAffinity podAntiAffinity, check: PodAffinity}
NodeSelector:
  - {at: nodeSelectorTerms, required: must have at least one node selector term}
  - {at: "nodeSelectorTerms[]", check: nodeTerm}
PreferredSchedulingTerm:
  - {at: weight!, check: weight}
  - {at: preference, check: preferredNodeTerm}
PodAffinity:
  - {at: "requiredDuringSchedulingIgnoredDuringExecution[]", check: PodAffinityTerm}
  - {at: "preferredDuringSchedulingIgnoredDuringExecution[]", check: WeightedPodAffinityTerm}
WeightedPodAffinityTerm:
  - {at: weight!, check: weight}
  - {at: podAffinityTerm!, check: PodAffinityTerm}
PodAffinityTerm:
  - {at: labelSelector namespaceSelector, check: selector}
  - {check: termNamespaces}
  - {check: labelKeys}
  - {at: topologyKey, required: can not be empty}
  - {at: topologyKey!, check: qualified}
TopologySpreadConstraint:
  - {at: maxSkew!, check: positive}
  - {at: minDomains, least: 1, says: must be greater than zero}
  - {at: topologyKey, required: can not be empty}
  - {at: whenUnsatisfiable!, oneOf: [DoNotSchedule, ScheduleAnyway]}
