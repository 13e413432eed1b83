# Node objects without a kubelet: created from files, tainted and cordoned like real ones.

- name: create and get a node
  files: &node
    node.yaml: |
      apiVersion: v1
      kind: Node
      metadata: {name: $NS-node, labels: {node-role.kubernetes.io/worker: ""}}
      spec: {podCIDR: 10.1.0.0/24, providerID: "made://$NS"}
    status.json: '{"status":{"conditions":[{"type":"Ready","status":"True","reason":"KubeletReady"}],"addresses":[{"type":"InternalIP","address":"10.0.0.7"}],"nodeInfo":{"kubeletVersion":"v1.37.1","osImage":"Linux","kernelVersion":"6.1","containerRuntimeVersion":"containerd://2","architecture":"amd64","operatingSystem":"linux","bootID":"","machineID":"","systemUUID":"","kubeProxyVersion":""},"capacity":{"cpu":"4","memory":"8Gi","pods":"110"}}}'
  steps:
  - run: create -f node.yaml
    out: node/$NS-node created
  - run: get node $NS-node
    out: |
      NAME   STATUS   ROLES   AGE   VERSION
      $NS-node   Unknown   worker   <age>
  - run: patch node $NS-node --subresource=status --patch-file=status.json
    out: node/$NS-node patched
  - run: get node $NS-node -o wide
    out: |
      NAME   STATUS   ROLES    AGE   VERSION   INTERNAL-IP   EXTERNAL-IP   OS-IMAGE   KERNEL-VERSION   CONTAINER-RUNTIME
      $NS-node   Ready    worker   <age>   v1.37.1   10.0.0.7      <none>        Linux      6.1 (amd64)   containerd://2
  - run: delete node $NS-node
    out: node "$NS-node" deleted

- name: taints
  files: *node
  steps:
  - run: create -f node.yaml
  - run: taint node $NS-node disk=slow:NoSchedule
    out: node/$NS-node tainted
  - run: taint node $NS-node disk=slow:NoSchedule
    exit: 1
    err: 'error: node $NS-node already has disk taint(s) with same effect(s) and --overwrite is false'
  - run: taint node $NS-node disk=broken:NoSchedule --overwrite
    out: node/$NS-node modified
  - run: get node $NS-node -o jsonpath='{.spec.taints[?(@.key=="disk")]}'
    out: '{"effect":"NoSchedule","key":"disk","value":"broken"}'
  - run: taint node $NS-node disk:NoSchedule-
    out: node/$NS-node untainted
  - run: taint node $NS-node disk-
    exit: 1
    err: 'error: taint "disk" not found'
  - run: taint node $NS-node disk=slow:Sometimes
    exit: 1
    err: |
      error: invalid taint effect: Sometimes, unsupported taint effect
      See 'kubectl taint -h' for help and examples
  - run: delete node $NS-node

- name: cordon and uncordon
  files: *node
  steps:
  - run: create -f node.yaml
  - run: cordon $NS-node
    out: node/$NS-node cordoned
  - run: cordon $NS-node
    out: node/$NS-node already cordoned
  - run: get node $NS-node
    out: |
      NAME   STATUS   ROLES   AGE   VERSION
      $NS-node   Unknown,SchedulingDisabled   worker   <age>
  - run: get nodes --field-selector=spec.unschedulable=true,metadata.name=$NS-node -o name
    out: node/$NS-node
  - run: uncordon $NS-node
    out: node/$NS-node uncordoned
  - run: uncordon $NS-node
    out: node/$NS-node already uncordoned
  - run: cordon absent-$NS
    exit: 1
    err: 'Error from server (NotFound): nodes "absent-$NS" not found'
  - run: delete node $NS-node

- name: describe a node
  files: *node
  steps:
  - run: create -f node.yaml
  - run: patch node $NS-node --subresource=status --patch-file=status.json
  - run: describe node $NS-node
    out: |
      Name:               $NS-node
      Roles:              worker
      Labels:             node-role.kubernetes.io/worker=
      Annotations:        <none>
      CreationTimestamp:  <any>
      Taints:             <any>
      Unschedulable:      false
      ...
      Addresses:
        InternalIP:  10.0.0.7
      Capacity:
        cpu:     4
        memory:  8Gi
        pods:    110
      ...
  - run: delete node $NS-node

- name: pods of a node, and draining unmanaged pods
  files: *node
  steps:
  - run: create -f node.yaml
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Pod
      metadata: {name: one}
      spec: {nodeName: $NS-node, containers: [{name: main, image: nginx}]}
  - run: get pods --field-selector=spec.nodeName=$NS-node -o name
    out: pod/one
  - run: drain $NS-node
    exit: 1
    out: node/$NS-node cordoned
    err: |
      /error: unable to drain node "$NS-node" due to error: cannot delete cannot delete Pods that declare no controller \(use --force to override\): $NS.one, continuing command...|error: .*declare no controller.*/
      ...
  - run: delete pod one --force --grace-period=0
    out: pod "one" force deleted from $NS namespace
    err: /Warning. Immediate deletion.*/
  - run: delete node $NS-node

- name: drain with evictions
  files: *node
  steps:
  - run: create -f node.yaml
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Pod
      metadata: {name: one}
      spec: {nodeName: $NS-node, containers: [{name: main, image: nginx}]}
  - run: drain $NS-node --force --grace-period=0
    out: |
      node/$NS-node cordoned
      evicting pod $NS/one
      pod/one evicted
      node/$NS-node drained
    err: /Warning. deleting Pods that declare no controller. $NS.one/
  - run: delete node $NS-node

- name: a pod is bound to a node
  files: *node
  steps:
  - run: create -f node.yaml
  - run: run one --image=nginx
  - run: create --raw /api/v1/namespaces/$NS/pods/one/binding -f -
    stdin: '{"apiVersion":"v1","kind":"Binding","metadata":{"name":"one"},"target":{"apiVersion":"v1","kind":"Node","name":"$NS-node"}}'
    out: /\{"kind":"Status","apiVersion":"v1","metadata":\{\},.*"status":"Success".*\}/
  - run: get pod one -o jsonpath='{.spec.nodeName} {.status.conditions[?(@.type=="PodScheduled")].status}'
    out: $NS-node True
  - run: create --raw /api/v1/namespaces/$NS/pods/one/binding -f -
    stdin: '{"apiVersion":"v1","kind":"Binding","metadata":{"name":"one"},"target":{"apiVersion":"v1","kind":"Node","name":"$NS-node"}}'
    exit: 1
    err: 'Error from server (Conflict): Operation cannot be fulfilled on pods/binding "one": pod one is already assigned to node "$NS-node"'
  - run: delete pod one --force --grace-period=0
    err: /Warning.*/
  - run: delete node $NS-node
