# `kubectl delete` and `kubectl wait`: finalizers, owners and terminating namespaces.

- name: by name
  steps:
  - run: create configmap one
  - run: create configmap two
  - run: delete configmap one two
    out: |
      configmap "one" deleted from $NS namespace
      configmap "two" deleted from $NS namespace
  - run: delete configmap one
    exit: 1
    err: 'Error from server (NotFound): configmaps "one" not found'
  - run: delete configmap one --ignore-not-found
    out: ''

- name: by file
  files:
    two.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      ---
      apiVersion: v1
      kind: Secret
      metadata: {name: two}
  steps:
  - run: create -f two.yaml
  - run: delete -f two.yaml
    out: |
      configmap "one" deleted from $NS namespace
      secret "two" deleted from $NS namespace
  - run: delete -f two.yaml
    exit: 1
    err: |
      Error from server (NotFound): error when deleting "two.yaml": configmaps "one" not found
      Error from server (NotFound): error when deleting "two.yaml": secrets "two" not found
  - run: delete -f two.yaml --ignore-not-found

- name: by label, by field and all
  steps:
  - run: create secret generic one
  - run: create secret generic two
  - run: create secret generic three
  - run: label secret one two set=some
  - run: delete secrets -l set=some
    out: |
      secret "one" deleted from $NS namespace
      secret "two" deleted from $NS namespace
  - run: delete secrets -l set=some
    out: No resources found
  - run: create secret generic one
  - run: delete secrets --field-selector=metadata.name=one
    out: secret "one" deleted from $NS namespace
  - run: delete secrets --all
    out: secret "three" deleted from $NS namespace
  - run: delete secrets
    exit: 1
    err: 'error: resource(s) were provided, but no name was specified'

- name: output and dry run
  steps:
  - run: create configmap one
  - run: delete configmap one -o name --dry-run=client
    out: configmap/one
  - run: delete configmap one --dry-run=client
    out: configmap "one" deleted from $NS namespace (dry run)
  - run: delete configmap one --dry-run=server
    out: configmap "one" deleted from $NS namespace (server dry run)
  - run: get configmap one -o name
    out: configmap/one
  - run: delete configmap one -o name
    out: configmap/one

- name: several resources in one command
  steps:
  - run: create configmap one
  - run: create secret generic one
  - run: delete configmap/one secret/one
    out: |
      configmap "one" deleted from $NS namespace
      secret "one" deleted from $NS namespace
  - run: create configmap one
  - run: create secret generic one
  - run: delete configmaps,secrets one
    out: |
      configmap "one" deleted from $NS namespace
      secret "one" deleted from $NS namespace

- name: a finalizer blocks deletion
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one, finalizers: [example.com/wait]}
  - run: delete configmap one --wait=false
    out: configmap "one" deleted from $NS namespace
  - run: get configmap one -o jsonpath='{.metadata.deletionTimestamp} {.metadata.deletionGracePeriodSeconds} {.metadata.finalizers}'
    out: <time> 0 ["example.com/wait"]
  - run: delete configmap one --timeout=3s
    exit: 1
    out: configmap "one" deleted from $NS namespace
    err: |
      ...
      error: timed out waiting for the condition on configmaps/one
  - run: patch configmap one --type=merge -p '{"metadata":{"finalizers":["example.com/wait","example.com/more"]}}'
    exit: 1
    err: 'The ConfigMap "one" is invalid: metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers []string{"example.com/more"}'
  - run: patch configmap one --type=merge -p '{"metadata":{"finalizers":null}}'
    out: configmap/one patched
  - run: get configmap one
    exit: 1
    err: 'Error from server (NotFound): configmaps "one" not found'

- name: delete waits for the finalizer
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one, finalizers: [example.com/wait]}
  - run: delete configmap one
    ends: true
    while:
    - run: patch configmap one --type=json -p '[{"op":"remove","path":"/metadata/finalizers"}]'
    out: configmap "one" deleted from $NS namespace

- name: background deletion of dependents
  files: &owned
    own.gotemplate: '{"metadata":{"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":"{{.metadata.uid}}","blockOwnerDeletion":true}]}}'
  steps:
  - run: create configmap owner
  - run: create configmap owned
  - run: get configmap owner -o go-template-file=own.gotemplate
    save: owner
  - run: patch configmap owned --type=merge -p '$owner'
    out: configmap/owned patched
  - run: delete configmap owner
    out: configmap "owner" deleted from $NS namespace
  - run: get configmap owned --ignore-not-found
    eventually: true
    out: ''

- name: foreground deletion of dependents
  files: *owned
  steps:
  - run: create configmap owner
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: owned, finalizers: [example.com/wait]}
  - run: get configmap owner -o go-template-file=own.gotemplate
    save: owner
  - run: patch configmap owned --type=merge -p '$owner'
  - run: delete configmap owner --cascade=foreground --wait=false
    out: configmap "owner" deleted from $NS namespace
  - run: get configmap owner -o jsonpath='{.metadata.finalizers} {.metadata.deletionTimestamp}'
    out: '["foregroundDeletion"] <time>'
  - run: get configmap owned -o jsonpath='{.metadata.deletionTimestamp}'
    eventually: true
    out: <time>
  - run: patch configmap owned --type=merge -p '{"metadata":{"finalizers":null}}'
  - run: wait --for=delete configmap/owner configmap/owned --timeout=20s
  - run: get configmaps owner owned --ignore-not-found
    out: ''

- name: dependents are orphaned
  files: *owned
  steps:
  - run: create configmap owner
  - run: create configmap owned
  - run: get configmap owner -o go-template-file=own.gotemplate
    save: owner
  - run: patch configmap owned --type=merge -p '$owner'
  - run: delete configmap owner --cascade=orphan
    out: configmap "owner" deleted from $NS namespace
  - run: get configmap owned -o jsonpath='{.metadata.name}{.metadata.ownerReferences}'
    out: owned

- name: an owner that never existed
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata:
        name: owned
        ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: absent, uid: 00000000-0000-0000-0000-000000000000}]
    out: configmap/owned created
  - run: get configmap owned --ignore-not-found
    eventually: true
    out: ''

- name: an unscheduled pod is deleted immediately
  steps:
  - run: run one --image=nginx
  - run: delete pod one
    out: pod "one" deleted from $NS namespace
  - run: run two --image=nginx
  - run: delete pod two --grace-period=0 --force
    out: pod "two" force deleted from $NS namespace
    err: 'Warning: Immediate deletion does not wait for confirmation that the running resource has been terminated. The resource may continue to run on the cluster indefinitely.'
  - run: run three --image=nginx
  - run: delete pod three --now
    out: pod "three" deleted from $NS namespace
  - run: get pods
    err: No resources found in $NS namespace.

- name: a scheduled pod has a grace period
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Pod
      metadata: {name: one}
      spec: {nodeName: $NS-node, containers: [{name: main, image: nginx}]}
    out: pod/one created
  - run: delete pod one --wait=false
    out: pod "one" deleted from $NS namespace
  - run: get pod one
    out: |
      NAME   READY   STATUS        RESTARTS   AGE
      one    0/1     Terminating   0          <age>
  - run: get pod one -o jsonpath='{.metadata.deletionGracePeriodSeconds} {.metadata.deletionTimestamp}'
    out: 30 <time>
  - run: delete pod one --grace-period=5 --wait=false
    out: pod "one" deleted from $NS namespace
  - run: get pod one -o jsonpath='{.metadata.deletionGracePeriodSeconds}'
    out: '5'
  - run: delete pod one --grace-period=0 --force
    out: pod "one" force deleted from $NS namespace
    err: /Warning. Immediate deletion.*/
  - run: get pod one --ignore-not-found
    out: ''

- name: a deployment is deleted with its dependents
  steps:
  - run: create deployment web --image=nginx
  - run: delete deployment web --cascade=foreground
    out: deployment.apps "web" deleted from $NS namespace
  - run: get deployment web
    exit: 1
    err: 'Error from server (NotFound): deployments.apps "web" not found'

- name: a namespace and its contents
  steps:
  - run: create namespace $NS-a
  - run: create configmap one -n $NS-a
  - run: create deployment web --image=nginx -n $NS-a
  - run: delete namespace $NS-a
    out: namespace "$NS-a" deleted
  - run: get namespace $NS-a
    exit: 1
    err: 'Error from server (NotFound): namespaces "$NS-a" not found'
  - run: create namespace $NS-a
  - run: get configmaps,deployments -n $NS-a -l nothing!=here --field-selector=metadata.name!=kube-root-ca.crt
    err: No resources found in $NS-a namespace.

- name: a terminating namespace
  steps:
  - run: create namespace $NS-a
  - run: create -n $NS-a -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one, finalizers: [example.com/wait]}
  - run: delete namespace $NS-a --wait=false
    out: namespace "$NS-a" deleted
  - run: get namespace $NS-a
    out: |
      NAME   STATUS   AGE
      $NS-a   Terminating   <age>
  - run: create configmap two -n $NS-a
    exit: 1
    err: 'error: failed to create configmap: configmaps "two" is forbidden: unable to create new content in namespace $NS-a because it is being terminated'
  - run: patch configmap one -n $NS-a --type=merge -p '{"metadata":{"finalizers":null}}'
  - run: wait --for=delete namespace/$NS-a --timeout=20s

- name: conditions of a stuck namespace
  steps:
  - run: create namespace $NS-a
  - run: create -n $NS-a -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one, finalizers: [example.com/wait]}
  - run: delete namespace $NS-a --wait=false
  - run: get namespace $NS-a -o jsonpath='{range .status.conditions[?(@.status=="True")]}{.type} {end}'
    eventually: true
    out: NamespaceContentRemaining NamespaceFinalizersRemaining
  - run: get namespace $NS-a -o jsonpath='{.status.conditions[?(@.type=="NamespaceFinalizersRemaining")].message}'
    out: 'Some content in the namespace has finalizers remaining: example.com/wait in 1 resource instances'

- name: namespaces that cannot be deleted
  steps:
  - run: delete namespace kube-system
    exit: 1
    err: 'Error from server (Forbidden): namespaces "kube-system" is forbidden: this namespace may not be deleted'
  - run: delete namespace default
    exit: 1
    err: 'Error from server (Forbidden): namespaces "default" is forbidden: this namespace may not be deleted'

- name: wait for a condition
  steps:
  - run: create deployment web --image=nginx
  - run: wait --for=condition=Available deployment/web --timeout=3s
    exit: 1
    err: |
      ...
      error: timed out waiting for the condition on deployments/web
  - run: wait --for=condition=Available deployment/web --timeout=20s
    ends: true
    while:
    - run: patch deployment web --subresource=status --type=merge -p '{"status":{"conditions":[{"type":"Available","status":"True"}]}}'
    out: deployment.apps/web condition met
  - run: wait --for=condition=Available=false deployment/web --timeout=3s
    exit: 1
    err: |
      ...
      error: timed out waiting for the condition on deployments/web
  - run: wait --for=condition=Available deployment/absent
    exit: 1
    err: 'Error from server (NotFound): deployments.apps "absent" not found'
  - run: wait --for=condition=Available deployment -l app=web
    out: deployment.apps/web condition met

- name: wait for a field
  steps:
  - run: create configmap one --from-literal=state=new
  - run: wait configmap/one --for=jsonpath='{.data.state}'=old --timeout=20s
    ends: true
    while:
    - run: patch configmap one -p '{"data":{"state":"old"}}'
    out: configmap/one condition met
  - run: wait configmap/one --for=jsonpath='{.data.state}'
    out: configmap/one condition met
  - run: wait configmap/one --for=jsonpath='{.data.state}'=other --timeout=3s
    exit: 1
    err: |
      ...
      error: timed out waiting for the condition on configmaps/one

- name: wait for deletion and creation
  steps:
  - run: create configmap one
  - run: wait configmap/one --for=delete --timeout=20s
    ends: true
    while:
    - run: delete configmap one
    out: configmap/one condition met
  - run: wait configmap/one --for=delete --timeout=3s
    out: ''
  - run: wait configmap/two --for=create --timeout=20s
    ends: true
    while:
    - run: create configmap two
    out: configmap/two condition met
  - run: wait configmap/three --for=create --timeout=3s
    exit: 1
    err: |
      ...
      error: timed out waiting for the condition

- name: a finished pod has no grace period
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Pod
      metadata: {name: done}
      spec: {nodeName: $NS-node, containers: [{name: main, image: nginx}]}
  - run: patch pod done --subresource=status --type=merge -p '{"status":{"phase":"Succeeded"}}'
    out: pod/done patched
  - run: get pod done
    out: |
      NAME   READY   STATUS      RESTARTS   AGE
      done   0/1     Succeeded   0          <age>
  - run: delete pod done
    out: pod "done" deleted from $NS namespace
  - run: get pod done --ignore-not-found
    out: ''
