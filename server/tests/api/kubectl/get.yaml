# `kubectl get` with every output format and selector.

- name: no objects
  steps:
  - run: get deployments
    err: No resources found in $NS namespace.
    out: ''
  - run: get deployments -o yaml
    out: |
      apiVersion: v1
      items: []
      kind: List
      metadata:
        resourceVersion: ""
  - run: get deployments -o name
    out: ''
  - run: get deployment absent
    exit: 1
    err: 'Error from server (NotFound): deployments.apps "absent" not found'
  - run: get deployment absent --ignore-not-found
    out: ''
  - run: get configmaps -n $NS-absent
    err: No resources found in $NS-absent namespace.
    out: ''
  - run: get namespace $NS-absent
    exit: 1
    err: 'Error from server (NotFound): namespaces "$NS-absent" not found'

- name: an unknown resource
  steps:
  - run: get unknowns
    exit: 1
    err: 'error: the server doesn''t have a resource type "unknowns"'
  - run: get unknowns.example.com one
    exit: 1
    err: 'error: the server doesn''t have a resource type "unknowns" in group "example.com"'

- name: output formats for one object
  steps:
  - run: create configmap colours --from-literal=sky=blue
    out: configmap/colours created
  - run: get configmap colours -o name
    out: configmap/colours
  - run: get configmap colours -o json
    out: |
      {
          "apiVersion": "v1",
          "data": {
              "sky": "blue"
          },
          "kind": "ConfigMap",
          "metadata": {
              "creationTimestamp": "<time>",
              "name": "colours",
              "namespace": "$NS",
              "resourceVersion": "<rv>",
              "uid": "<uid>"
          }
      }
  - run: get configmap colours -o yaml
    out: |
      apiVersion: v1
      data:
        sky: blue
      kind: ConfigMap
      metadata:
        creationTimestamp: "<time>"
        name: colours
        namespace: $NS
        resourceVersion: "<rv>"
        uid: <uid>
  - run: get configmap colours -o kyaml
    out: |
      ---
      {
        apiVersion: "v1",
        data: {
          sky: "blue",
        },
        kind: "ConfigMap",
        metadata: {
          creationTimestamp: "<time>",
          name: "colours",
          namespace: "$NS",
          resourceVersion: "<rv>",
          uid: "<uid>",
        },
      }
  - run: get configmap colours -o jsonpath='{.metadata.name}={.data.sky}'
    out: colours=blue
  - run: get configmap colours -o jsonpath-as-json='{.data}'
    out: |
      [
          {
              "sky": "blue"
          }
      ]
  - run: get configmap colours -o go-template='{{range $key, $value := .data}}{{$key}} is {{$value}}{{end}}'
    out: sky is blue
  - run: get configmap colours -o custom-columns=NAME:.metadata.name,SKY:.data.sky,SEA:.data.sea
    out: |
      NAME      SKY    SEA
      colours   blue   <none>
  - run: get configmap colours --no-headers
    out: colours   1     <age>
  - run: get configmap colours -o wide
    out: |
      NAME      DATA   AGE
      colours   1      <age>
  - run: get configmap colours --output=elsewhere
    exit: 1
    err: 'error: unable to match a printer suitable for the output format "elsewhere", allowed formats are: custom-columns,custom-columns-file,go-template,go-template-file,json,jsonpath,jsonpath-as-json,jsonpath-file,kyaml,name,template,templatefile,wide,yaml'

- name: templates and columns from files
  files:
    columns: |
      NAME            VALUE
      .metadata.name  .data.a
    template: '{{range .items}}{{.metadata.name}};{{end}}'
    path: '{range .items[*]}{.data.a}{end}'
  steps:
  - run: create configmap one --from-literal=a=1
  - run: create configmap two --from-literal=a=2
  - run: get configmaps one two -o custom-columns-file=columns
    out: |
      NAME   VALUE
      one    1
      two    2
  - run: get configmaps one two -o go-template-file=template
    out: one;two;
  - run: get configmaps one two -o jsonpath-file=path
    out: '12'

- name: output formats for lists
  steps:
  - run: create serviceaccount one
  - run: create serviceaccount two
  - run: get serviceaccounts one two
    out: |
      NAME   AGE
      one    <age>
      two    <age>
  - run: get serviceaccounts one two -o yaml
    out: |
      apiVersion: v1
      items:
      - apiVersion: v1
        kind: ServiceAccount
        metadata:
          creationTimestamp: "<time>"
          name: one
          namespace: $NS
          resourceVersion: "<rv>"
          uid: <uid>
      - apiVersion: v1
        kind: ServiceAccount
        metadata:
          creationTimestamp: "<time>"
          name: two
          namespace: $NS
          resourceVersion: "<rv>"
          uid: <uid>
      kind: List
      metadata:
        resourceVersion: ""
  - run: get serviceaccounts one two absent
    exit: 1
    out: |
      NAME   AGE
      one    <age>
      two    <age>
    err: 'Error from server (NotFound): serviceaccounts "absent" not found'
  - run: get sa/one serviceaccount/two -o name
    out: |
      serviceaccount/one
      serviceaccount/two

- name: several resources in one command
  steps:
  - run: create configmap one
  - run: create secret generic two
  - run: get configmap/one secret/two
    out: |
      NAME            DATA   AGE
      configmap/one   0      <age>

      NAME         TYPE     DATA   AGE
      secret/two   Opaque   0      <age>
  - run: get secrets,deployments
    out: |
      NAME         TYPE     DATA   AGE
      secret/two   Opaque   0      <age>
  - run: get deployments,jobs
    err: No resources found in $NS namespace.
  - run: get secrets --show-kind
    out: |
      NAME         TYPE     DATA   AGE
      secret/two   Opaque   0      <age>

- name: all
  steps:
  - run: create deployment web --image=nginx
  - run: create service clusterip web --tcp=80
  - run: create cronjob nightly --image=busybox --schedule='0 3 * * *'
  - run: create job once --image=busybox
  - run: run single --image=nginx
  - run: get all
    out: |
      NAME         READY   STATUS    RESTARTS   AGE
      pod/single   0/1     Pending   0          <age>

      NAME          TYPE        CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
      service/web   ClusterIP   <ip>   <none>        80/TCP    <age>

      NAME                  READY   UP-TO-DATE   AVAILABLE   AGE
      deployment.apps/web   0/1     0            0           <age>

      NAME                    SCHEDULE    TIMEZONE   SUSPEND   ACTIVE   LAST SCHEDULE   AGE
      cronjob.batch/nightly   0 3 * * *   <none>     False     0        <none>          <age>

      NAME             STATUS    COMPLETIONS   DURATION   AGE
      job.batch/once   Running   0/1                      <age>
  - run: get all -l app=absent
    err: No resources found in $NS namespace.

- name: labels
  files: &three
    three.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: b, labels: {tier: front, track: stable}}
      data: {rank: "2"}
      ---
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: c, labels: {tier: back}}
      data: {rank: "1"}
      ---
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: a, labels: {tier: front, track: canary}}
      data: {rank: "3"}
  steps:
  - run: create -f three.yaml
    out: |
      configmap/b created
      configmap/c created
      configmap/a created
  - run: get configmaps -l tier --show-labels
    out: |
      NAME   DATA   AGE   LABELS
      a      1      <age>    tier=front,track=canary
      b      1      <age>    tier=front,track=stable
      c      1      <age>    tier=back
  - run: get configmaps -l tier -L track,tier
    out: |
      NAME   DATA   AGE   TRACK    TIER
      a      1      <age>    canary   front
      b      1      <age>    stable   front
      c      1      <age>             back
  - run: get configmaps -l tier=front,track!=canary -o name
    out: configmap/b
  - run: get configmaps -l 'tier in (front, back),!track' -o name
    out: configmap/c
  - run: get configmaps -l 'tier notin (back),tier' -o name
    out: |
      configmap/a
      configmap/b
  - run: get configmaps -l tier==back -o name
    out: configmap/c
  - run: get configmaps -l 'tier=='
    err: No resources found in $NS namespace.
  - run: get configmaps -l 'tier in'
    exit: 1
    err: 'Error from server (BadRequest): Unable to find "/v1, Resource=configmaps" that match label selector "tier in", field selector "": unable to parse requirement: found '''' expected: ''('''

- name: sorting
  files: *three
  steps:
  - run: create -f three.yaml
  - run: get configmaps -l tier --sort-by=.data.rank
    out: |
      NAME   DATA   AGE
      c      1      <age>
      b      1      <age>
      a      1      <age>
  - run: get configmaps -l tier --sort-by='{.metadata.name}' -o name
    out: |
      configmap/a
      configmap/b
      configmap/c
  - run: get configmaps -l tier --sort-by=.metadata.labels.track
    out: |
      NAME   DATA   AGE
      c      1      <age>
      a      1      <age>
      b      1      <age>

- name: paginated lists
  files: *three
  steps:
  - run: create -f three.yaml
  - run: get configmaps -l tier --chunk-size=1
    out: |
      NAME   DATA   AGE
      a      1      <age>
      b      1      <age>
      c      1      <age>
  - run: get configmaps -l tier --chunk-size=2 -o name
    out: |
      configmap/a
      configmap/b
      configmap/c
  - run: get --raw '/api/v1/namespaces/$NS/configmaps?limit=1&labelSelector=track'
    out: /\{"kind":"ConfigMapList","apiVersion":"v1","metadata":\{[^}]*"continue":"[\w-]+".*"name":"a".*\]\}/

- name: fields
  files: *three
  steps:
  - run: create -f three.yaml
  - run: get configmaps --field-selector=metadata.name=b
    out: |
      NAME   DATA   AGE
      b      1      <age>
  - run: get configmaps -l tier --field-selector=metadata.name!=b,metadata.namespace=$NS -o name
    out: |
      configmap/a
      configmap/c
  - run: get configmaps --field-selector=data.rank=1
    exit: 1
    err: 'Error from server (BadRequest): Unable to find "/v1, Resource=configmaps" that match label selector "", field selector "data.rank=1": "data.rank" is not a known field selector: only "metadata.name", "metadata.namespace"'
  - run: get pods --field-selector=spec.hostname=a
    exit: 1
    err: 'Error from server (BadRequest): Unable to find "/v1, Resource=pods" that match label selector "", field selector "spec.hostname=a": field label not supported: spec.hostname'
  - run: run one --image=nginx
  - run: get pods --field-selector=status.phase=Pending -o name
    out: pod/one
  - run: get pods --field-selector=status.phase!=Pending -o name
    out: ''
  - run: get pods --field-selector=spec.nodeName=somewhere
    err: No resources found in $NS namespace.

- name: all namespaces
  steps:
  - run: create namespace $NS-b
  - run: create configmap one
  - run: create configmap one -n $NS-b
  - run: label configmap one case=$NS
  - run: label configmap one case=$NS -n $NS-b
  - run: get configmaps -A -l case=$NS
    out: |
      NAMESPACE   NAME   DATA   AGE
      $NS-b   one   0   <age>
      $NS   one   0   <age>
  - run: get configmaps --all-namespaces -l case=$NS --no-headers
    out: |
      $NS-b   one   0   <age>
      $NS   one   0   <age>
  - run: get configmaps -A -l case=absent
    err: No resources found
  - run: get configmap one -A
    exit: 1
    err: 'error: a resource cannot be retrieved by name across all namespaces'

- name: subresources
  steps:
  - run: create deployment web --image=nginx --replicas=2
  - run: get deployment web --subresource=scale -o jsonpath='{.kind} {.spec.replicas} {.status.replicas} {.status.selector}'
    out: Scale 2 0 app=web
  - run: get deployment web --subresource=status
    out: |
      NAME   READY   UP-TO-DATE   AVAILABLE   AGE
      web    0/2     0            0           <age>
  - run: get configmap absent --subresource=status
    exit: 1
    err: 'Error from server (NotFound): the server could not find the requested resource'
  - run: get deployments --subresource=status
    exit: 1
    err: 'error: subresource cannot be used when bulk resources are specified'

- name: the table of a scale
  steps:
  - run: create deployment web --image=nginx --replicas=2
  - run: get deployment web --subresource=scale
    out: |
      NAME   DESIRED   AVAILABLE   AGE
      web    2         0           <age>

- name: watching a list
  steps:
  - run: create configmap first
  - run: label configmap first watched=yes
  - run: get configmaps -l watched -w
    while:
    - run: create -f -
      stdin: |
        apiVersion: v1
        kind: ConfigMap
        metadata: {name: second, labels: {watched: "yes"}}
    - run: patch configmap first -p '{"data":{"a":"b"}}'
    - run: label configmap second watched-
    - run: delete configmap first
    out: |
      NAME    DATA   AGE
      first   0      <age>
      second   0      <age>
      first    1      <age>
      second   0      <age>
      first    1      <age>

- name: watching one object, with its events
  steps:
  - run: create configmap first
  - run: get configmap first -w --output-watch-events
    while:
    - run: patch configmap first -p '{"data":{"a":"b"}}'
    - run: delete configmap first
    out: |
      EVENT      NAME    DATA   AGE
      ADDED      first   0      <age>
      MODIFIED   first   1      <age>
      DELETED    first   1      <age>
  - run: create configmap first
  - run: get configmap first --watch-only -o jsonpath='{.data.a}{"\n"}'
    while:
    - run: patch configmap first -p '{"data":{"a":"b"}}'
    - run: patch configmap first -p '{"data":{"a":"c"}}'
    out: |
      b
      c

- name: all names of a resource
  steps:
  - run: create deployment web --image=nginx
  - run: get deploy -o name
    out: deployment.apps/web
  - run: get deployment.apps -o name
    out: deployment.apps/web
  - run: get deployments.v1.apps -o name
    out: deployment.apps/web
  - run: get Deployment -o name
    out: deployment.apps/web
  - run: get deployment.apps/web -o name
    out: deployment.apps/web
  - run: get hpa.v1.autoscaling
    err: No resources found in $NS namespace.

- name: an older version of a resource
  steps:
  - run: create deployment web --image=nginx
  - run: autoscale deployment web --min=2 --max=5 --cpu=70%
    out: horizontalpodautoscaler.autoscaling/web autoscaled
  - run: get horizontalpodautoscalers.v2.autoscaling web -o jsonpath='{.apiVersion} {.spec.metrics[0].resource.target.averageUtilization}'
    out: autoscaling/v2 70
  - run: get horizontalpodautoscalers.v1.autoscaling web -o jsonpath='{.apiVersion} {.spec.targetCPUUtilizationPercentage}'
    out: autoscaling/v1 70

- name: managed fields are shown on demand only
  steps:
  - run: create configmap one
  - run: get configmap one -o jsonpath='{.metadata.managedFields}'
    out: ''
  - run: get configmap one -o jsonpath='{.metadata.name}' --show-managed-fields
    out: one

- name: raw paths
  steps:
  - run: get --raw /healthz
    out: ok
  - run: get --raw /readyz
    out: ok
  - run: get --raw /api
    out: /\{"kind":"APIVersions",.*"versions":\["v1"\].*\}/
  - run: get --raw /apis/apps
    out: /\{"kind":"APIGroup","apiVersion":"v1","name":"apps",.*"preferredVersion":\{"groupVersion":"apps.v1","version":"v1"\}.*\}/
  - run: get --raw /absent
    exit: 1
    err: 'Error from server (NotFound): the server could not find the requested resource'
  - run: create --raw /api/v1/namespaces/$NS/configmaps -f -
    stdin: '{"metadata":{"name":"raw"}}'
    out: /\{"kind":"ConfigMap","apiVersion":"v1","metadata":\{.*"name":"raw","namespace":"$NS",.*/
  - run: delete --raw /api/v1/namespaces/$NS/configmaps/raw
    out: /\{"kind":"Status",.*"kind":"configmaps".*\}/

- name: every health check
  steps:
  - run: get --raw /livez?verbose
    out: |
      [+]ping ok
      ...
      livez check passed

- name: tables of less common resources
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
      ---
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: agent}
      spec:
        selector: {matchLabels: {app: agent}}
        template:
          metadata: {labels: {app: agent}}
          spec: {nodeSelector: {disk: ssd}, containers: [{name: main, image: agent:1}]}
      ---
      apiVersion: apps/v1
      kind: ReplicaSet
      metadata: {name: plain}
      spec:
        replicas: 2
        selector: {matchLabels: {app: plain}}
        template:
          metadata: {labels: {app: plain}}
          spec: {containers: [{name: main, image: plain:1}]}
      ---
      apiVersion: v1
      kind: ReplicationController
      metadata: {name: old}
      spec:
        selector: {app: old}
        template:
          metadata: {labels: {app: old}}
          spec: {containers: [{name: main, image: old:1}]}
      ---
      apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: claim}
      spec: {accessModes: [ReadWriteOnce, ReadOnlyMany], storageClassName: fast, resources: {requests: {storage: 1Gi}}}
      ---
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: closed}
      spec: {podSelector: {matchLabels: {app: web}}}
      ---
      apiVersion: coordination.k8s.io/v1
      kind: Lease
      metadata: {name: leader}
      spec: {holderIdentity: me}
      ---
      apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {name: slice}
      addressType: IPv4
      endpoints: [{addresses: [10.1.2.3, 10.1.2.4]}]
      ports: [{name: http, port: 80}]
    out: |
      statefulset.apps/set created
      daemonset.apps/agent created
      replicaset.apps/plain created
      replicationcontroller/old created
      persistentvolumeclaim/claim created
      networkpolicy.networking.k8s.io/closed created
      lease.coordination.k8s.io/leader created
      endpointslice.discovery.k8s.io/slice created
  - run: get statefulset set -o wide
    out: |
      NAME   READY   AGE   CONTAINERS   IMAGES
      set    0/1     <age>    main         redis
  - run: get daemonset agent -o wide
    out: |
      NAME    DESIRED   CURRENT   READY   UP-TO-DATE   AVAILABLE   NODE SELECTOR   AGE   CONTAINERS   IMAGES    SELECTOR
      agent   0         0         0       0            0           disk=ssd        <age>    main         agent:1   app=agent
  - run: get replicaset plain -o wide
    out: |
      NAME    DESIRED   CURRENT   READY   AGE   CONTAINERS   IMAGES    SELECTOR
      plain   2         0         0       <age>    main         plain:1   app=plain
  - run: get rc old -o wide
    out: |
      NAME   DESIRED   CURRENT   READY   AGE   CONTAINERS   IMAGES   SELECTOR
      old    1         0         0       <age>    main         old:1    app=old
  - run: get pvc claim
    out: |
      NAME    STATUS    VOLUME   CAPACITY   ACCESS MODES   STORAGECLASS   VOLUMEATTRIBUTESCLASS   AGE
      claim   Pending                                      fast           <unset>                 <age>
  - run: get netpol closed
    out: |
      NAME     POD-SELECTOR   AGE
      closed   app=web        <age>
  - run: get lease leader
    out: |
      NAME     HOLDER   AGE
      leader   me       <age>
  - run: get endpointslice slice
    out: |
      NAME    ADDRESSTYPE   PORTS   ENDPOINTS             AGE
      slice   IPv4          80      10.1.2.3,10.1.2.4     <age>

- name: tables of cluster-scoped resources
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: PersistentVolume
      metadata: {name: $NS-volume}
      spec:
        capacity: {storage: 5Gi}
        accessModes: [ReadWriteOnce]
        storageClassName: fast
        hostPath: {path: /tmp}
      ---
      apiVersion: storage.k8s.io/v1
      kind: StorageClass
      metadata: {name: $NS-fast}
      provisioner: example.com/disk
      ---
      apiVersion: networking.k8s.io/v1
      kind: IngressClass
      metadata: {name: $NS-class}
      spec: {controller: example.com/ingress}
      ---
      apiVersion: node.k8s.io/v1
      kind: RuntimeClass
      metadata: {name: $NS-runtime}
      handler: runc
    out: |
      persistentvolume/$NS-volume created
      storageclass.storage.k8s.io/$NS-fast created
      ingressclass.networking.k8s.io/$NS-class created
      runtimeclass.node.k8s.io/$NS-runtime created
  - run: get pv $NS-volume
    out: |
      NAME   CAPACITY   ACCESS MODES   RECLAIM POLICY   STATUS   CLAIM   STORAGECLASS   VOLUMEATTRIBUTESCLASS   REASON   AGE
      $NS-volume   5Gi   RWO   Retain   Pending   fast   <unset>   <age>
  - run: get storageclass $NS-fast
    out: |
      NAME   PROVISIONER   RECLAIMPOLICY   VOLUMEBINDINGMODE   ALLOWVOLUMEEXPANSION   AGE
      $NS-fast   example.com/disk   Delete   Immediate   false   <age>
  - run: get ingressclass $NS-class
    out: |
      NAME   CONTROLLER   PARAMETERS   AGE
      $NS-class   example.com/ingress   <none>   <age>
  - run: get runtimeclass $NS-runtime
    out: |
      NAME   HANDLER   AGE
      $NS-runtime   runc   <age>
  - run: delete pv/$NS-volume storageclass/$NS-fast ingressclass/$NS-class runtimeclass/$NS-runtime --wait=false
    out: |
      persistentvolume "$NS-volume" deleted
      storageclass.storage.k8s.io "$NS-fast" deleted
      ingressclass.networking.k8s.io "$NS-class" deleted
      runtimeclass.node.k8s.io "$NS-runtime" deleted

- name: bootstrap objects
  steps:
  - run: get namespaces default kube-system kube-public kube-node-lease -o name
    out: |
      namespace/default
      namespace/kube-system
      namespace/kube-public
      namespace/kube-node-lease
  - run: get priorityclasses system-cluster-critical system-node-critical -o custom-columns=NAME:.metadata.name,VALUE:.value
    out: |
      NAME                      VALUE
      system-cluster-critical   2000000000
      system-node-critical      2000001000
  - run: get service kubernetes -n default
    out: |
      NAME         TYPE        CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
      kubernetes   ClusterIP   10.96.0.1    <none>        443/TCP   <age>

- name: endpoints of the kubernetes service
  steps:
  - run: get endpointslice kubernetes -n default -o jsonpath='{.addressType} {.ports[0].name}'
    out: IPv4 https
