# Device classes and claims.
resource.k8s.io/DeviceClass:
  - {at: spec.selectors, check: DeviceSelectors}
  - {at: spec.config, maxItems: 32}
  - {at: "spec.config[]", check: DeviceConfiguration}
  - {at: spec.extendedResourceName, check: extendedResourceName}
resource.k8s.io/ResourceClaim:
  - {at: spec.devices, check: DeviceClaim}
  - {at: spec, immutable: true}
resource.k8s.io/ResourceClaimTemplate:
  - {at: spec.metadata, check: claimMetadata}
  - {at: spec.spec.devices, check: DeviceClaim}
  - {at: spec, immutable: true}
DeviceClaim:
  - {at: requests, maxItems: 32, setBy: [name]}
  - {at: "requests[]", check: DeviceRequest}
  - {at: constraints config, maxItems: 32}
  - {at: "constraints[].requests config[].requests", maxItems: 32, setBy: []}
  - {at: "constraints[]", check: DeviceConstraint}
  - {at: "config[]", check: DeviceConfiguration}
  - {check: requestNames}
DeviceRequest:
  - {at: "name! firstAvailable[].name!", check: hostLabel}
  - {when: {lacks: [exactly, firstAvailable]}, required: exactly one of `exactly` or `firstAvailable` is required}
  - {when: {has: [exactly, firstAvailable]}, invalid: "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set"}
  - {at: firstAvailable, maxItems: 8, setBy: [name]}
  - {at: "exactly firstAvailable[]", check: ExactDeviceRequest}
ExactDeviceRequest:
  - {at: deviceClassName, required: "", check: subdomain}
  - {at: selectors, check: DeviceSelectors}
  - {at: allocationMode, oneOf: [All, ExactCount]}
  - {at: count, when: {is: {allocationMode: [All]}}, invalid: must not be specified when allocationMode is 'All'}
  - {at: count!, when: {is: {allocationMode: [ExactCount]}}, check: positive}
  - {at: "tolerations[]", check: DeviceToleration}
DeviceSelectors:
  - {maxItems: 32}
  - {at: "[].cel", required: ""}
  - {at: "[].cel?.expression!", check: deviceSelector}
DeviceConstraint:
  - {when: {lacks: [matchAttribute, distinctAttribute]}, required: exactly one of "matchAttribute" or "distinctAttribute" is required}
  - {at: matchAttribute distinctAttribute, check: attributeName}
DeviceConfiguration:
  - {at: opaque, required: ""}
  - {at: "opaque?.driver!", check: driverName}
  - {at: "opaque?.parameters", required: "", check: deviceData}
DeviceToleration:
  - {at: key, check: qualified}
  - {at: operator, oneOf: [Equal, Exists]}
  - {at: value, when: {is: {operator: [Exists]}}, invalid: must be empty for operator `Exists`}
  - {at: value, check: labelValue}
  - {at: effect, oneOf: [NoExecute, NoSchedule, None]}

# Allocations.
resource.k8s.io/ResourceClaim status:
  - {at: status.reservedFor, maxItems: 256, setBy: [uid]}
  - {at: "status.reservedFor[].resource status.reservedFor[].name status.reservedFor[].uid", required: ""}
  - {at: status.reservedFor, when: {lacks: [status.allocation]}, forbidden: may not be specified when `allocated` is not set}
  - {at: status.devices, setBy: [driver, pool, device, shareID]}
  - {at: "status.devices[]", check: AllocatedDeviceStatus}
  - {at: status.allocation.devices, check: DeviceAllocationResult}
  - {at: status.allocation.nodeSelector, check: NodeSelector}
  - {check: claimStatus}
DeviceAllocationResult:
  - {at: results, maxItems: 32}
  - {at: "results[]", check: DeviceId}
  - {at: "results[]", check: BindingConditions}
  - {at: "results[].tolerations[]", check: DeviceToleration}
  - {at: config, maxItems: 64}
  - {at: "config[].source", required: "", oneOf: [FromClaim, FromClass]}
  - {at: "config[].requests", maxItems: 32, setBy: []}
  - {at: "config[]", check: DeviceConfiguration}
DeviceId:
  - {at: driver!, check: driverName}
  - {at: pool!, check: poolName}
  - {at: device!, check: hostLabel}
  - {at: shareID, matches: "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", says: must be a UUID in lowercase RFC 4122 form}
AllocatedDeviceStatus:
  - {check: DeviceId}
  - {at: conditions, maxItems: 8, check: Conditions}
  - {at: data, check: deviceData}
  - {at: networkData.interfaceName, maxBytes: 256}
  - {at: networkData.hardwareAddress, maxBytes: 128}
  - {at: networkData.ips, maxItems: 16, setBy: []}
  - {at: "networkData.ips[]", check: interfaceAddress}
BindingConditions:
  - {at: bindingConditions bindingFailureConditions, maxItems: 4, setBy: []}
  - {at: "bindingConditions[] bindingFailureConditions[]", check: qualified}
  - {at: bindingConditions, when: {has: [bindingFailureConditions]}, required: bindingConditions are required to use bindingFailureConditions}
  - {at: bindingFailureConditions, when: {has: [bindingConditions]}, required: bindingFailureConditions are required to use bindingConditions}
  - {check: bindingConditions}

# Slices and taints.
resource.k8s.io/ResourceSlice:
  - {at: spec!, check: ResourceSliceSpec}
  - {at: spec.pool.name spec.driver spec.nodeName, immutable: true}
ResourceSliceSpec:
  - {at: driver!, check: driverName}
  - {at: pool.name!, check: poolName}
  - {at: pool.resourceSliceCount!, check: positive}
  - {at: pool.generation, least: 0}
  - {check: DeviceNodes}
  - {at: nodeSelector.nodeSelectorTerms, most: 1, says: must have exactly one node selector term}
  - {at: perDeviceNodeSelection, when: {is: {perDeviceNodeSelection: ["false"]}}, invalid: must be either unset or set to true}
  - {check: sliceNodes}
  - {when: {has: [sharedCounters, devices]}, invalid: only one of `sharedCounters` or `devices` is allowed}
  - {at: devices, maxItems: 128, setBy: [name]}
  - {at: "devices[]", check: Device}
  - {at: sharedCounters, maxItems: 8, setBy: [name]}
  - {at: "sharedCounters[].name", required: "", check: label}
  - {at: "sharedCounters[].counters!", maxItems: 32, check: counters}
DeviceNodes:
  - {at: nodeName, check: host}
  - {at: nodeSelector, check: NodeSelector}
  - {at: allNodes, when: {is: {allNodes: ["false"]}}, invalid: must be either unset or set to true}
Device:
  - {at: name!, check: hostLabel}
  - {check: device}
  - {at: "attributes[*].string attributes[*].version", maxBytes: 64}
  - {at: "capacity[*].requestPolicy", check: CapacityRequestPolicy}
  - {at: taints, maxItems: 16}
  - {at: "taints[]", check: DeviceTaint}
  - {at: consumesCounters, maxItems: 2, setBy: [counterSet]}
  - {at: "consumesCounters[].counterSet", required: "", check: label}
  - {at: "consumesCounters[].counters!", maxItems: 32, check: counters}
  - {check: DeviceNodes}
  - {check: BindingConditions}
CapacityRequestPolicy:
  - {when: {has: [validValues, validRange]}, forbidden: 'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time'}
  - {at: default, when: {has: [validValues]}, required: required when validValues is defined}
  - {at: default validRange.min, when: {has: [validRange]}, required: required when validRange is defined}
  - {at: validValues, maxItems: 10}
DeviceTaint:
  - {at: key!, check: qualified}
  - {at: value, check: labelValue}
  - {at: effect, required: "", oneOf: [NoExecute, NoSchedule, None]}
resource.k8s.io/DeviceTaintRule:
  - {at: spec.deviceSelector.driver, check: driverName}
  - {at: spec.deviceSelector.pool, check: poolName}
  - {at: spec.deviceSelector.device, check: hostLabel}
  - {at: spec.taint!, check: DeviceTaint}
resource.k8s.io/DeviceTaintRule status:
  - {at: status.conditions, maxItems: 8, check: Conditions}
