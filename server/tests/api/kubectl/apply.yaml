# `kubectl apply`, `diff`, `replace` and `edit`.

- name: new, unchanged and changed
  files: &web
    web.yaml: |
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: web
        labels: {app: web}
      spec:
        replicas: 2
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec:
            containers:
            - name: main
              image: nginx:1.26
              env:
              - {name: A, value: a}
              - {name: B, value: b}
            - name: side
              image: busybox
    web2.yaml: |
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: web
      spec:
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec:
            containers:
            - name: main
              image: nginx:1.27
              env:
              - {name: B, value: c}
  steps:
  - run: apply -f web.yaml
    out: deployment.apps/web created
  - run: apply -f web.yaml
    out: deployment.apps/web unchanged
  - run: get deployment web -o jsonpath='{.metadata.generation} {.spec.replicas}'
    out: 1 2
  - run: apply -f web2.yaml
    out: deployment.apps/web configured
  - run: get deployment web -o jsonpath='{.metadata.generation} {.metadata.labels} {.spec.replicas} {.spec.template.spec.containers[*].name} {.spec.template.spec.containers[0].image} {.spec.template.spec.containers[0].env}'
    out: '2  1 main nginx:1.27 [{"name":"B","value":"c"}]'
  - run: apply -f web2.yaml
    out: deployment.apps/web unchanged

- name: fields set by other clients are kept
  files: *web
  steps:
  - run: apply -f web.yaml
  - run: label deployment web other=kept
  - run: set env deployment/web C=c
    out: deployment.apps/web env updated
  - run: scale deployment web --replicas=5
    out: deployment.apps/web scaled
  - run: apply -f web.yaml
    out: deployment.apps/web configured
  - run: get deployment web -o jsonpath='{.metadata.labels} {.spec.replicas} {.spec.template.spec.containers[0].env[*].name}'
    out: '{"app":"web","other":"kept"} 2 A B C'

- name: the last-applied annotation
  steps:
  - run: apply -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"a":"b"}}'
    out: configmap/one created
  - run: apply view-last-applied configmap one
    out: |
      apiVersion: v1
      data:
        a: b
      kind: ConfigMap
      metadata:
        annotations: {}
        name: one
        namespace: $NS
  - run: get configmap one -o jsonpath='{.metadata.annotations.kubectl\.kubernetes\.io/last-applied-configuration}'
    out: '{"apiVersion":"v1","data":{"a":"b"},"kind":"ConfigMap","metadata":{"annotations":{},"name":"one","namespace":"$NS"}}'
  - run: apply set-last-applied -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"}}'
    out: configmap/one configured
  - run: apply view-last-applied configmap/one -o json
    out: |
      {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
          "name": "one",
          "namespace": "$NS"
        }
      }

- name: apply to an object created without it
  steps:
  - run: create configmap one --from-literal=a=b
  - run: apply -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"c":"d"}}'
    out: configmap/one configured
    err: 'Warning: resource configmaps/one is missing the kubectl.kubernetes.io/last-applied-configuration annotation which is required by kubectl apply. kubectl apply should only be used on resources created declaratively by either kubectl create --save-config or kubectl apply. The missing annotation will be patched automatically.'
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"a":"b","c":"d"}'
  - run: create configmap two --from-literal=a=b --save-config
  - run: apply -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"two"},"data":{"c":"d"}}'
    out: configmap/two configured
  - run: get configmap two -o jsonpath='{.data}'
    out: '{"c":"d"}'

- name: several objects, some of them changed
  files:
    all.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      data: {a: b}
      ---
      apiVersion: v1
      kind: Service
      metadata: {name: two}
      spec: {selector: {app: two}, ports: [{port: 80}]}
    more.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      data: {a: b}
      ---
      apiVersion: v1
      kind: Service
      metadata: {name: two}
      spec: {selector: {app: two}, ports: [{port: 80, name: http}, {port: 443, name: https}]}
  steps:
  - run: apply -f all.yaml
    out: |
      configmap/one created
      service/two created
  - run: apply -f more.yaml
    out: |
      configmap/one unchanged
      service/two configured
  - run: get service two -o jsonpath='{range .spec.ports[*]}{.name}={.port} {.targetPort} {.protocol};{end}'
    out: http=80 80 TCP;https=443 443 TCP;

- name: a namespace and its contents
  steps:
  - run: apply -f -
    stdin: &inside |
      apiVersion: v1
      kind: Namespace
      metadata: {name: $NS-inside}
      ---
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one, namespace: $NS-inside}
    out: |
      namespace/$NS-inside created
      configmap/one created
  - run: apply -f -
    stdin: *inside
    out: |
      namespace/$NS-inside unchanged
      configmap/one unchanged
  - run: apply -n $NS -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one","namespace":"$NS-inside"}}'
    exit: 1
    err: |
      error: the namespace from the provided object "$NS-inside" does not match the namespace "$NS". You must pass '--namespace=$NS-inside' to perform this operation.

- name: an immutable field
  files: *web
  steps:
  - run: apply -f web.yaml
  - run: apply -f -
    stdin: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        selector: {matchLabels: {app: other}}
        template:
          metadata: {labels: {app: other}}
          spec: {containers: [{name: main, image: nginx}]}
    exit: 1
    err: 'The Deployment "web" is invalid: spec.selector: Invalid value: {"matchLabels":{"app":"other"}}: field is immutable'

- name: apply with --prune
  files:
    both.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: keep, labels: {set: $NS}}
      ---
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: drop, labels: {set: $NS}}
    keep.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: keep, labels: {set: $NS}}
  steps:
  - run: apply -f both.yaml
    out: |
      configmap/keep created
      configmap/drop created
  - run: apply -f keep.yaml --prune -l set=$NS --prune-allowlist=core/v1/ConfigMap
    out: |
      configmap/keep unchanged
      configmap/drop pruned
  - run: get configmaps -l set -o name
    out: configmap/keep

- name: apply --force when the patch is rejected
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: stone}
      immutable: true
      data: {a: b}
  - run: apply --force -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: stone}
      immutable: true
      data: {a: c}
    out: configmap/stone configured
    err: /Warning. resource configmaps.stone is missing .*/
  - run: get configmap stone -o jsonpath='{.data}'
    out: '{"a":"c"}'

- name: a kustomization
  files:
    kustomization.yaml: |
      namePrefix: pre-
      configMapGenerator:
      - name: made
        literals: [a=b]
        options: {disableNameSuffixHash: true}
      resources: [one.yaml]
    one.yaml: |
      apiVersion: v1
      kind: ServiceAccount
      metadata: {name: one}
  steps:
  - run: apply -k .
    out: |
      serviceaccount/pre-one created
      configmap/pre-made created
  - run: delete -k .
    out: |
      serviceaccount "pre-one" deleted from $NS namespace
      configmap "pre-made" deleted from $NS namespace

- name: dry runs of apply
  files: *web
  steps:
  - run: apply -f web.yaml --dry-run=client
    out: deployment.apps/web created (dry run)
  - run: apply -f web.yaml --dry-run=server
    out: deployment.apps/web created (server dry run)
  - run: get deployments -o name
    out: ''
  - run: apply -f web.yaml
    out: deployment.apps/web created
  - run: apply -f web.yaml --dry-run=server
    out: deployment.apps/web unchanged (server dry run)
  - run: apply -f web2.yaml --dry-run=server
    out: deployment.apps/web configured (server dry run)
  - run: get deployment web -o jsonpath='{.metadata.generation} {.spec.template.spec.containers[0].image}'
    out: 1 nginx:1.26

- name: diff and its exit codes
  files: *web
  steps:
  - run: diff -f web.yaml
    exit: 1
    out: |
      /diff -u -N .*/
      /--- .*apps.v1.Deployment.$NS.web.*/
      /\+\+\+ .*apps.v1.Deployment.$NS.web.*/
      ...
      +  replicas: 2
      ...
  - run: apply -f web.yaml
  - run: diff -f web.yaml
    out: ''
  - run: diff -f web2.yaml
    exit: 1
    out: |
      ...
      -  generation: 1
      -  labels:
      -    app: web
      +  generation: 2
      ...
      -  replicas: 2
      +  replicas: 1
      ...
      -        - name: A
      -          value: a
               - name: B
      -          value: b
      -        image: nginx:1.26
      +          value: c
      +        image: nginx:1.27
      ...
  - run: get deployment web -o jsonpath='{.metadata.generation}'
    out: '1'

- name: diff masks secrets
  steps:
  - run: create secret generic door --from-literal=key=open --save-config
  - run: diff -f -
    stdin: |
      apiVersion: v1
      kind: Secret
      metadata: {name: door}
      data: {key: c2h1dA==}
    exit: 1
    out: |
      ...
      /- +key: '\*\*\* \(before\)'/
      /\+ +key: '\*\*\* \(after\)'/
      ...

- name: replace
  steps:
  - run: create configmap one --from-literal=a=b
  - run: replace -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"c":"d"}}'
    out: configmap/one replaced
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"c":"d"}'
  - run: replace -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"absent"}}'
    exit: 1
    err: 'Error from server (NotFound): error when replacing "STDIN": configmaps "absent" not found'
  - run: replace -f - --dry-run=server
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"e":"f"}}'
    out: configmap/one replaced (server dry run)
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"c":"d"}'

- name: replace with a stale resourceVersion
  steps:
  - run: create configmap one --from-literal=a=b
  - run: replace -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one","resourceVersion":"1"}}'
    exit: 1
    err: 'Error from server (Conflict): error when replacing "STDIN": Operation cannot be fulfilled on configmaps "one": the object has been modified; please apply your changes to the latest version and try again'
  - run: replace -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one","uid":"00000000-0000-0000-0000-000000000000"}}'
    exit: 1
    err: '/Error from server \(Conflict\): error when replacing "STDIN": Operation cannot be fulfilled on configmaps "one": Precondition failed: UID in precondition: 00000000-0000-0000-0000-000000000000, UID in object meta: .*/'

- name: replace a subresource
  steps:
  - run: create deployment web --image=nginx --replicas=3
  - run: replace --subresource=scale -f -
    stdin: |
      apiVersion: autoscaling/v1
      kind: Scale
      metadata: {name: web, namespace: $NS}
      spec: {replicas: 4}
    exit: 1
    err: |
      error: resource mapping not found for name: "web" namespace: "$NS" from "STDIN": no matches for kind "Scale" in version "autoscaling/v1"
      ensure CRDs are installed first
  - run: replace --subresource=status -f -
    stdin: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        replicas: 9
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: nginx, image: nginx}]}
      status: {replicas: 3, readyReplicas: 3, updatedReplicas: 3, availableReplicas: 3}
    out: deployment.apps/web replaced
  - run: get deployment web
    out: |
      NAME   READY   UP-TO-DATE   AVAILABLE   AGE
      web    3/3     3            3           <age>

- name: replace --force
  steps:
  - run: create configmap one --from-literal=a=b
  - run: replace --force -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"c":"d"}}'
    out: |
      configmap "one" deleted from $NS namespace
      configmap/one replaced
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"c":"d"}'
  - run: replace --force -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"two"}}'
    out: configmap/two replaced

- name: edit
  steps:
  - run: create deployment web --image=nginx:1.26 --replicas=3
  - run: edit deployment web
    env: {KUBE_EDITOR: "sed -i -e s/nginx:1.26/nginx:1.27/"}
    out: deployment.apps/web edited
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[0].image} {.metadata.generation}'
    out: nginx:1.27 2
  - run: edit deployment web
    env: {KUBE_EDITOR: "true"}
    out: ''
    err: Edit cancelled, no changes made.
  - run: edit deployment web --subresource=status
    env: {KUBE_EDITOR: "sed -i -e 's/^status:.*/status: {replicas: 3}/'"}
    out: deployment.apps/web edited
  - run: get deployment web -o jsonpath='{.status}'
    out: '{"replicas":3}'

- name: a rejected edit
  steps:
  - run: create deployment web --image=nginx
  - run: edit deployment web -o json
    env: {KUBE_EDITOR: "sed -i -e 's/\"app\":.*/\"app\":\"other\"/'"}
    exit: 1
    err: |
      error: deployments.apps "web" is invalid
      A copy of your changes has been stored to "<any>"
      error: Edit cancelled, no valid changes were saved.

- name: edit creates an object
  files:
    one.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      data: {a: b}
  steps:
  - run: create --edit -f one.yaml
    env: {KUBE_EDITOR: "sed -i -e 's/a: b/a: c/'"}
    out: configmap/one created
  - run: get configmap one -o jsonpath='{.data.a}'
    out: c

- name: get output can be applied and replaced without a change
  files:
    objects.yaml: |
      apiVersion: v1
      kind: Service
      metadata: {name: web, annotations: {note: "a: b"}}
      spec:
        type: NodePort
        externalTrafficPolicy: Local
        selector: {app: web}
        ports:
        - {name: http, port: 80, targetPort: http}
        - {name: dns, port: 53, protocol: UDP}
      ---
      apiVersion: batch/v1
      kind: CronJob
      metadata: {name: nightly}
      spec:
        schedule: "@hourly"
        timeZone: Europe/Berlin
        jobTemplate:
          spec:
            backoffLimit: 2
            template:
              spec:
                restartPolicy: OnFailure
                containers:
                - name: main
                  image: busybox:1
                  args: [sh, -c, "echo 'a\"b'; date"]
                  resources: {requests: {cpu: 100m, memory: 1536Mi}, limits: {cpu: "1"}}
  steps:
  - run: create -f objects.yaml
    out: |
      service/web created
      cronjob.batch/nightly created
  - run: get service/web cronjob/nightly -o jsonpath='{range .items[*]}{.metadata.resourceVersion}{"\n"}{end}'
    out: |
      <rv>
      <rv>
  - run: apply -f objects.yaml
    out: |
      service/web configured
      cronjob.batch/nightly configured
    err: |
      /Warning: resource services.web is missing .*/
      /Warning: resource cronjobs.nightly is missing .*/
  - run: apply -f objects.yaml
    out: |
      service/web unchanged
      cronjob.batch/nightly unchanged
