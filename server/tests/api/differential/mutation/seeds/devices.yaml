- object:
    apiVersion: resource.k8s.io/v1
    kind: DeviceClass
    metadata: {name: gpu}
    spec:
      extendedResourceName: example.com/gpu
      selectors: [{cel: {expression: "device.driver == 'gpu.example.com'"}}]
      config: [{opaque: &opaque {driver: gpu.example.com, parameters: {a: b}}}]
- object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: {name: gpu}
    spec:
      devices:
        requests:
          - {name: first, exactly: {deviceClassName: gpu, count: 1, tolerations: [{key: key, operator: Equal, value: value, effect: NoSchedule}]}}
          - {name: second, firstAvailable: [{name: large, deviceClassName: gpu, allocationMode: All}]}
        constraints: [{requests: [first], matchAttribute: gpu.example.com/model}]
        config: [{requests: [second/large], opaque: *opaque}]
  subresources:
    status:
      status:
        reservedFor: [{resource: pods, name: pod, uid: pod}]
        allocation:
          devices:
            results: [{request: first, driver: gpu.example.com, pool: pool, device: gpu, bindingConditions: [Ready], bindingFailureConditions: [Failed]}]
            config: [{source: FromClaim, requests: [first], opaque: *opaque}]
        devices: [{driver: gpu.example.com, pool: pool, device: gpu, networkData: {interfaceName: eth0, ips: [10.0.0.1/24]}}]
- object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaimTemplate
    metadata: {name: gpu}
    spec: {metadata: {labels: {a: b}}, spec: {devices: {requests: [{name: first, exactly: {deviceClassName: gpu}}]}}}
- object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: devices}
    spec:
      driver: gpu.example.com
      pool: &pool {name: pool, generation: 1, resourceSliceCount: 2}
      nodeName: node
      devices:
        - name: gpu
          allowMultipleAllocations: true
          attributes: {model: {string: large}, gpu.example.com/firmware: {version: 1.0.0}}
          taints: [{key: key, value: value, effect: NoSchedule}]
          consumesCounters: [{counterSet: shared, counters: {memory: {value: "1"}}}]
          capacity:
            memory: {value: "8", requestPolicy: {default: "2", validRange: {min: "2", max: "6", step: "2"}}}
            cores: {value: "8", requestPolicy: {default: "1", validValues: ["1", "2"]}}
- object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: per-device}
    spec: {driver: gpu.example.com, pool: *pool, perDeviceNodeSelection: true, devices: [{name: gpu, allNodes: true}]}
- object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: counters}
    spec:
      driver: gpu.example.com
      pool: *pool
      nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: Exists}]}]}
      sharedCounters: [{name: shared, counters: {memory: {value: "8"}}}]
- object:
    apiVersion: resource.k8s.io/v1
    kind: DeviceTaintRule
    metadata: {name: broken}
    spec: {deviceSelector: {driver: gpu.example.com}, taint: {key: key, effect: NoSchedule}}
  subresources:
    status: {status: {}}
