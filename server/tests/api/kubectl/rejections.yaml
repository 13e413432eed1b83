# Error messages and warnings.

- name: an unknown field
  files:
    unknown-field.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      data: {a: b}
      bogus: 1
  steps:
  - run: create -f unknown-field.yaml
    exit: 1
    err: 'Error from server (BadRequest): error when creating "unknown-field.yaml": ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: unknown field "bogus"'
  - run: create -f unknown-field.yaml --validate=strict
    exit: 1
    err: /Error from server \(BadRequest\).*strict decoding error. unknown field "bogus"/
  - run: create -f unknown-field.yaml --validate=warn
    out: configmap/one created
    err: 'Warning: unknown field "bogus"'
  - run: replace -f unknown-field.yaml --validate=ignore
    out: configmap/one replaced
  - run: get configmap one -o jsonpath='{.bogus}{.data}'
    out: '{"a":"b"}'
  - run: apply -f unknown-field.yaml --validate=false
    out: configmap/one configured
    err: /Warning. resource configmaps.one is missing.*/

- name: several unknown and duplicate fields
  steps:
  - run: create -f -
    stdin: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        replica: 3
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: main, image: nginx, images: x}]}
    exit: 1
    err: 'Error from server (BadRequest): error when creating "STDIN": Deployment in version "v1" cannot be handled as a Deployment: strict decoding error: unknown field "spec.replica", unknown field "spec.template.spec.containers[0].images"'
  - run: create --raw /api/v1/namespaces/$NS/configmaps?fieldValidation=Strict -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"twice"},"data":{"a":"1","a":"2"}}'
    exit: 1
    err: 'Error from server (BadRequest): ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: duplicate field "data.a"'

- name: wrong types
  steps:
  - run: create -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"a":1}}'
    exit: 1
    err: 'Error from server (BadRequest): error when creating "STDIN": ConfigMap in version "v1" cannot be handled as a ConfigMap: json: cannot unmarshal number into Go struct field ConfigMap.data of type string'
  - run: create -f -
    stdin: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec: {replicas: many}
    exit: 1
    err: 'Error from server (BadRequest): error when creating "STDIN": Deployment in version "v1" cannot be handled as a Deployment: json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32'

- name: an unknown kind
  steps:
  - run: create -f -
    stdin: |
      apiVersion: example.com/v1
      kind: Bogus
      metadata: {name: one}
    exit: 1
    err: |
      error: resource mapping not found for name: "one" namespace: "" from "STDIN": no matches for kind "Bogus" in version "example.com/v1"
      ensure CRDs are installed first

- name: invalid files
  steps:
  - run: create -f -
    stdin: |
      kind: ConfigMap
      metadata: {name: one}
    exit: 1
    err: '/error: .*apiVersion not set.*/'
  - run: create -f absent.yaml
    exit: 1
    err: 'error: the path "absent.yaml" does not exist'
  - run: create -f -
    stdin: 'a: b: c'
    exit: 1
    err: '/error: error parsing STDIN: error converting YAML to JSON: .*/'

- name: names
  steps:
  - run: create configmap Not_Good
    exit: 1
    err: |
      error: failed to create configmap: ConfigMap "Not_Good" is invalid: metadata.name: Invalid value: "Not_Good": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
  - run: create namespace a.b
    exit: 1
    err: |
      The Namespace "a.b" is invalid: metadata.name: Invalid value: "a.b": must not contain dots
  - run: create service clusterip a.b --tcp=80
    exit: 1
    err: /error. failed to create ClusterIP service. Service "a.b" is invalid. .?metadata.name. Invalid value. "a.b". must not contain dots.*/
  - run: create -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{}}'
    exit: 1
    err: '/(error: error when creating "STDIN": .*|.*)name or generateName is required/'

- name: invalid labels and annotations
  steps:
  - run: create -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one","labels":{"a/b/c":"d"}}}'
    exit: 1
    err: |
      /The ConfigMap "one" is invalid: metadata.labels: Invalid value: "a/b/c": a valid label key must consist of alphanumeric characters, .*/
  - run: create -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one","labels":{"a":"not good"}}}'
    exit: 1
    err: |
      /The ConfigMap "one" is invalid: metadata.labels: Invalid value: "not good": a valid label must be an empty string or consist of alphanumeric characters, .*/
  - run: create -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"},"data":{"not good":"x"}}'
    exit: 1
    err: |
      The ConfigMap "one" is invalid: data[not good]: Invalid value: "not good": a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')

- name: an invalid deployment
  steps:
  - run: create -f -
    stdin: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: other}}
          spec: {containers: [{name: main}]}
    exit: 1
    err: |
      The Deployment "web" is invalid: 
      * spec.template.metadata.labels: Invalid value: {"app":"other"}: `selector` does not match template `labels`
      * spec.template.spec.containers[0].image: Required value
  - run: create -f -
    stdin: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec: {}
    exit: 1
    err: |
      The Deployment "web" is invalid: 
      * spec.selector: Required value
      * spec.template.metadata.labels: Invalid value: null: `selector` does not match template `labels`
      * spec.template.spec.containers: Required value

- name: an invalid pod
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Pod
      metadata: {name: one}
      spec:
        restartPolicy: Sometimes
        containers:
        - {name: Main, image: nginx}
        - {name: side, image: nginx, ports: [{containerPort: 70000}], volumeMounts: [{name: absent, mountPath: /x}]}
        - {name: side, image: nginx}
    exit: 1
    err: |
      The Pod "one" is invalid: 
      /\* spec.containers\[0\].name: Invalid value: "Main": a lowercase RFC 1123 label .*/
      * spec.containers[1].ports[0].containerPort: Invalid value: 70000: must be between 1 and 65535, inclusive
      * spec.containers[1].volumeMounts[0].name: Not found: "absent"
      * spec.containers[2].name: Duplicate value: "side"
      * spec.restartPolicy: Unsupported value: "Sometimes": supported values: "Always", "OnFailure", "Never"

- name: mutable fields of a pod
  steps:
  - run: run one --image=nginx:1
  - run: patch pod one -p '{"spec":{"containers":[{"name":"one","image":"nginx:2"}]}}'
    out: pod/one patched
  - run: patch pod one -p '{"spec":{"restartPolicy":"Never"}}'
    exit: 1
    err: |
      /The Pod "one" is invalid: spec: Forbidden: pod updates may not change fields other than `spec.containers\[\*\].image`,.*/
      ...
  - run: patch pod one -p '{"spec":{"activeDeadlineSeconds":10}}'
    out: pod/one patched

- name: an invalid service
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Service
      metadata: {name: web}
      spec:
        ports:
        - {port: 80}
        - {port: 80}
    exit: 1
    err: |
      The Service "web" is invalid: 
      * spec.ports[0].name: Required value
      * spec.ports[1].name: Required value
      * spec.ports[1]: Duplicate value: <any>
  - run: create service clusterip web --tcp=80
  - run: patch service web -p '{"spec":{"type":"Bogus"}}'
    exit: 1
    err: 'The Service "web" is invalid: spec.type: Unsupported value: "Bogus": supported values: "ClusterIP", "ExternalName", "LoadBalancer", "NodePort"'

- name: the cluster IP of a service is immutable
  steps:
  - run: create service clusterip web --tcp=80
  - run: patch service web -p '{"spec":{"clusterIP":"10.96.0.77"}}'
    exit: 1
    err: |
      The Service "web" is invalid: spec.clusterIPs[0]: Invalid value: ["10.96.0.77"]: may not change once set

- name: an invalid job
  steps:
  - run: create -f -
    stdin: |
      apiVersion: batch/v1
      kind: Job
      metadata: {name: once}
      spec: {template: {spec: {containers: [{name: main, image: busybox}]}}}
    exit: 1
    err: 'The Job "once" is invalid: spec.template.spec.restartPolicy: Required value: valid values: "OnFailure", "Never"'
  - run: create job once --image=busybox
  - run: patch job once -p '{"spec":{"completions":2}}'
    exit: 1
    err: 'The Job "once" is invalid: spec.completions: Invalid value: 2: field is immutable'
  - run: patch job once -p '{"spec":{"parallelism":2,"suspend":true}}'
    out: job.batch/once patched

- name: the access modes of a claim are immutable
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: claim}
      spec: {accessModes: [ReadWriteOnce], storageClassName: fast, resources: {requests: {storage: 2Gi}}}
  - run: patch pvc claim -p '{"spec":{"accessModes":["ReadOnlyMany"]}}'
    exit: 1
    err: |
      The PersistentVolumeClaim "claim" is invalid: spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims
      ...

- name: most of a stateful set is immutable
  steps:
  - run: create -f -
    stdin: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: set}
      spec:
        serviceName: set
        selector: {matchLabels: {app: set}}
        template:
          metadata: {labels: {app: set}}
          spec: {containers: [{name: main, image: redis}]}
  - run: patch statefulset set -p '{"spec":{"serviceName":"other"}}'
    exit: 1
    err: |
      The StatefulSet "set" is invalid: spec.serviceName: Invalid value: "other": field is immutable
  - run: patch statefulset set -p '{"spec":{"replicas":3}}'
    out: statefulset.apps/set patched

- name: the type of a secret is immutable
  steps:
  - run: create secret generic one --from-literal=a=b
  - run: patch secret one -p '{"type":"example.com/other"}'
    exit: 1
    err: 'The Secret "one" is invalid: type: Invalid value: "example.com/other": field is immutable'
  - run: patch secret one -p '{"data":{"a":"not base64!"}}'
    exit: 1
    err: '/Error from server \(BadRequest\): .*illegal base64 data.*|The request is invalid.*illegal base64 data.*/'

- name: server-managed metadata is preserved
  steps:
  - run: create configmap one
  - run: patch configmap one -p '{"metadata":{"uid":"00000000-0000-0000-0000-000000000000"}}'
    exit: 1
    err: '/(Error from server \(Conflict\)|The ConfigMap "one" is invalid): .*/'
  - run: patch configmap one -p '{"metadata":{"creationTimestamp":"2020-01-01T00:00:00Z"}}'
    out: configmap/one patched (no change)
  - run: patch configmap one -p '{"metadata":{"deletionTimestamp":"2020-01-01T00:00:00Z"}}'
    exit: 1
    err: 'The ConfigMap "one" is invalid: metadata.deletionTimestamp: Invalid value: "2020-01-01T00:00:00Z": field is immutable'
  - run: get configmap one -o jsonpath='{.metadata.deletionTimestamp}'
    out: ''

- name: namespace mismatch between command and file
  steps:
  - run: create -f -
    stdin: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one","namespace":"$NS-absent"}}'
    exit: 1
    err: 'Error from server (NotFound): error when creating "STDIN": namespaces "$NS-absent" not found'
  - run: create configmap one -n $NS-absent
    exit: 1
    err: 'error: failed to create configmap: namespaces "$NS-absent" not found'
  - run: create --raw /api/v1/namespaces/$NS/configmaps -f -
    stdin: '{"metadata":{"name":"one","namespace":"other"}}'
    exit: 1
    err: 'Error from server (BadRequest): the namespace of the provided object does not match the namespace sent on the request'

- name: an invalid limit range
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: LimitRange
      metadata: {name: limits}
      spec: {limits: [{type: Container, min: {cpu: "2"}, max: {cpu: "1"}}]}
    exit: 1
    err: |
      The LimitRange "limits" is invalid: 
      * spec.limits[0].min[cpu]: Invalid value: "2": min value 2 is greater than max value 1
      * spec.limits[0].defaultRequest[cpu]: Invalid value: "1": min value 2 is greater than default request value 1
      * spec.limits[0].default[cpu]: Invalid value: "1": min value 2 is greater than default value 1

- name: a role without verbs and a binding without a role
  steps:
  - run: create -f -
    stdin: |
      apiVersion: rbac.authorization.k8s.io/v1
      kind: Role
      metadata: {name: empty}
      rules: [{apiGroups: [""], resources: [pods]}]
    exit: 1
    err: 'The Role "empty" is invalid: rules[0].verbs: Required value: verbs must contain at least one value'
  - run: create -f -
    stdin: |
      apiVersion: rbac.authorization.k8s.io/v1
      kind: RoleBinding
      metadata: {name: sample}
      roleRef: {kind: Bogus, name: x, apiGroup: rbac.authorization.k8s.io}
      subjects: [{kind: User, name: ann, apiGroup: rbac.authorization.k8s.io}]
    exit: 1
    err: 'The RoleBinding "sample" is invalid: roleRef.kind: Unsupported value: "Bogus": supported values: "Role", "ClusterRole"'
  - run: create rolebinding readers --role=reader --user=ann
  - run: create rolebinding readers --role=reader --user=ann
    exit: 1
    err: 'error: failed to create rolebinding: rolebindings.rbac.authorization.k8s.io "readers" already exists'

- name: an invalid ingress
  steps:
  - run: create -f -
    stdin: |
      apiVersion: networking.k8s.io/v1
      kind: Ingress
      metadata: {name: site}
      spec: {rules: [{host: "Not Good", http: {paths: [{path: x, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}
    exit: 1
    err: |
      The Ingress "site" is invalid: 
      /\* spec.rules\[0\].host: Invalid value: "Not Good": a lowercase RFC 1123 subdomain .*/
      * spec.rules[0].http.paths[0].path: Invalid value: "x": must be an absolute path

- name: an invalid horizontal autoscaler
  steps:
  - run: create -f -
    stdin: |
      apiVersion: autoscaling/v2
      kind: HorizontalPodAutoscaler
      metadata: {name: web}
      spec: {minReplicas: 5, maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
    exit: 1
    err: 'The HorizontalPodAutoscaler "web" is invalid: spec.maxReplicas: Invalid value: 2: must be greater than or equal to `minReplicas`'

- name: a limit range sets pod defaults
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: LimitRange
      metadata: {name: limits}
      spec: {limits: [{type: Container, default: {cpu: 500m}, max: {cpu: "1"}}]}
  - run: run one --image=nginx
    out: pod/one created
  - run: get pod one -o jsonpath='{.spec.containers[0].resources}'
    out: '{"limits":{"cpu":"500m"},"requests":{"cpu":"500m"}}'
  - run: run two --image=nginx --overrides='{"spec":{"containers":[{"name":"two","image":"nginx","resources":{"limits":{"cpu":"2"}}}]}}'
    exit: 1
    err: 'Error from server (Forbidden): pods "two" is forbidden: maximum cpu usage per Container is 1, but limit is 2'

- name: a quota tracks usage
  steps:
  - run: create quota small --hard=configmaps=1,count/secrets=1
  - run: create configmap one
    out: configmap/one created
  - run: create configmap two
    exit: 1
    err: 'error: failed to create configmap: configmaps "two" is forbidden: exceeded quota: small, requested: configmaps=1, used: configmaps=1, limited: configmaps=1'
  - run: get quota small
    out: |
      NAME    REQUEST                                 LIMIT   AGE
      small   configmaps: 1/1, count/secrets: 0/1             <age>

- name: a priority without a matching class
  steps:
  - run: run one --image=nginx --overrides='{"spec":{"priorityClassName":"absent"}}'
    exit: 1
    err: 'Error from server (Forbidden): pods "one" is forbidden: no PriorityClass with name absent was found'

- name: the value of a priority class
  steps:
  - run: run two --image=nginx --overrides='{"spec":{"priorityClassName":"system-node-critical"}}'
    out: pod/two created
  - run: get pod two -o jsonpath='{.spec.priority}'
    out: '2000001000'

- name: server warnings
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Pod
      metadata: {name: one, annotations: {scheduler.alpha.kubernetes.io/critical-pod: ""}}
      spec:
        containers:
        - {name: main, image: nginx, env: [{name: A, value: a}, {name: A, value: b}]}
    out: pod/one created
    err: |
      Warning: metadata.annotations[scheduler.alpha.kubernetes.io/critical-pod]: non-functional in v1.16+; use the "priorityClassName" field instead
      /Warning: spec.containers\[0\].env\[1\]: hides previous definition of "A", which may be dropped when using apply/

- name: a deprecation warning
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Endpoints
      metadata: {name: old}
    out: endpoints/old created
    err: 'Warning: v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice'

- name: unsupported verbs and subresources
  steps:
  - run: get --raw /api/v1/namespaces/$NS/bindings
    exit: 1
    err: 'Error from server (MethodNotAllowed): the server does not allow this method on the requested resource'
  - run: get --raw /api/v1/namespaces/$NS/configmaps/one/status
    exit: 1
    err: 'Error from server (NotFound): the server could not find the requested resource'

- name: commands that need a running pod fail
  steps:
  - run: run one --image=nginx
  - run: logs one
  - run: exec one -- date
    exit: 1
    err: |
      ...
      /.+/
  - run: top pods
    exit: 1
    err: 'error: Metrics API not available'
