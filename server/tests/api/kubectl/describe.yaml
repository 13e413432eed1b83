# `kubectl describe` for the common resources, and `kubectl events`.

- name: a configmap and a secret
  steps:
  - run: create configmap one --from-literal=a=b
  - run: label configmap one tier=front
  - run: describe configmap one
    out: |
      Name:         one
      Namespace:    $NS
      Labels:       tier=front
      Annotations:  <none>

      Data
      ====
      a:
      ----
      b


      BinaryData
      ====

      Events:  <none>
  - run: create secret generic two --from-literal=key=open
  - run: describe secret two
    out: |
      Name:         two
      Namespace:    $NS
      Labels:       <none>
      Annotations:  <none>

      Type:  Opaque

      Data
      ====
      key:  4 bytes

- name: a deployment
  steps:
  - run: create deployment web --image=nginx --replicas=2 --port=80
  - run: describe deployment web
    out: |
      Name:                   web
      Namespace:              $NS
      CreationTimestamp:      <any>
      Labels:                 app=web
      Annotations:            <none>
      Selector:               app=web
      Replicas:               2 desired | 0 updated | 0 total | 0 available | 0 unavailable
      StrategyType:           RollingUpdate
      MinReadySeconds:        0
      RollingUpdateStrategy:  25% max unavailable, 25% max surge
      Pod Template:
        Labels:  app=web
        Containers:
         nginx:
          Image:         nginx
          Port:          80/TCP
          Host Port:     0/TCP
          Environment:   <none>
          Mounts:        <none>
        Volumes:         <none>
        Node-Selectors:  <none>
        Tolerations:     <none>
      Events:            <none>

- name: a pod
  steps:
  - run: run web --image=nginx --env=A=b --labels=app=web
  - run: describe pod web
    out: |
      Name:             web
      Namespace:        $NS
      Priority:         0
      Service Account:  default
      Node:             <none>
      Labels:           app=web
      Annotations:      <none>
      Status:           Pending
      IP:
      IPs:              <none>
      Containers:
        web:
          Image:      nginx
          Port:       <none>
          Host Port:  <none>
          Environment:
            A:  b
      ...
      QoS Class:  BestEffort
      Node-Selectors:  <none>
      Tolerations:  node.kubernetes.io/not-ready:NoExecute op=Exists for 300s
      /\s+node.kubernetes.io.unreachable:NoExecute op=Exists for 300s/
      Events:
        Type     Reason            Age    From      Message
        ----     ------            ----   ----      -------
        Warning  FailedScheduling  <age>  holdfast  no scheduler is running to assign this pod to a node. <any>

- name: a service
  steps:
  - run: create service clusterip web --tcp=80:8080
  - run: describe service web
    out: |
      Name:                     web
      Namespace:                $NS
      Labels:                   app=web
      Annotations:              <none>
      Selector:                 app=web
      Type:                     ClusterIP
      IP Family Policy:         SingleStack
      IP Families:              IPv4
      IP:                       <ip>
      IPs:                      <ip>
      Port:                     80-8080  80/TCP
      TargetPort:               8080/TCP
      Endpoints:                <none>
      Session Affinity:         None
      Internal Traffic Policy:  Cluster
      Events:                   <none>

- name: a job and a cronjob
  steps:
  - run: create job once --image=busybox -- date
  - run: describe job once
    out: |
      Name:             once
      Namespace:        $NS
      Selector:         batch.kubernetes.io/controller-uid=<uid>
      Labels:           batch.kubernetes.io/controller-uid=<uid>
                        batch.kubernetes.io/job-name=once
                        controller-uid=<uid>
                        job-name=once
      Annotations:      <none>
      Parallelism:      1
      Completions:      1
      Completion Mode:  NonIndexed
      Suspend:          false
      Backoff Limit:    6
      Pods Statuses:    0 Active / 0 Succeeded / 0 Failed
      Pod Template:
        Labels:  batch.kubernetes.io/controller-uid=<uid>
                 batch.kubernetes.io/job-name=once
                 controller-uid=<uid>
                 job-name=once
      ...
      Events:            <none>
  - run: create cronjob nightly --image=busybox --schedule='0 3 * * *' -- date
  - run: describe cronjob nightly
    out: |
      Name:                          nightly
      Namespace:                     $NS
      Labels:                        <none>
      Annotations:                   <none>
      Schedule:                      0 3 * * *
      Concurrency Policy:            Allow
      Suspend:                       False
      Time Zone:                     <unset>
      Successful Job History Limit:  3
      Failed Job History Limit:      1
      Starting Deadline Seconds:     <unset>
      ...
      Last Schedule Time:  <unset>
      Active Jobs:         <none>
      Events:              <none>

- name: a stateful set, a daemon set and a replica set
  files:
    sets.yaml: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: set}
      spec:
        serviceName: set
        selector: {matchLabels: {app: set}}
        template:
          metadata: {labels: {app: set}}
          spec: {containers: [{name: main, image: redis}]}
        volumeClaimTemplates:
        - metadata: {name: data}
          spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
      ---
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: agent}
      spec:
        selector: {matchLabels: {app: agent}}
        template:
          metadata: {labels: {app: agent}}
          spec: {containers: [{name: main, image: "agent:1"}]}
      ---
      apiVersion: apps/v1
      kind: ReplicaSet
      metadata: {name: plain}
      spec:
        selector: {matchLabels: {app: plain}}
        template:
          metadata: {labels: {app: plain}}
          spec: {containers: [{name: main, image: "plain:1"}]}
  steps:
  - run: create -f sets.yaml
  - run: describe statefulset set
    out: |
      Name:               set
      Namespace:          $NS
      CreationTimestamp:  <any>
      Selector:           app=set
      Labels:             <none>
      Annotations:        <none>
      Service Name:           set
      Pod Management Policy:  OrderedReady
      Replicas:           1 desired | 0 total
      Update Strategy:    RollingUpdate
        Partition:        0
        MaxUnavailable:       1
      Persistent Volume Claim Retention Policy:
        WhenDeleted:  Retain
        WhenScaled:   Retain
      Pods Status:        0 Running / 0 Waiting / 0 Succeeded / 0 Failed
      Pod Template:
        Labels:  app=set
      ...
      Volume Claims:
        Name:          data
        StorageClass:
        Labels:        <none>
        Annotations:   <none>
        Capacity:      1Gi
        Access Modes:  [ReadWriteOnce]
      Events:          <none>
  - run: describe daemonset agent
    out: |
      Name:           agent
      Namespace:      $NS
      Selector:       app=agent
      Node-Selector:  <none>
      Labels:         <none>
      Annotations:    deprecated.daemonset.template.generation: 1
      Desired Number of Nodes Scheduled: 0
      Current Number of Nodes Scheduled: 0
      Number of Nodes Scheduled with Up-to-date Pods: 0
      Number of Nodes Scheduled with Available Pods: 0
      Number of Nodes Misscheduled: 0
      Pods Status:  0 Running / 0 Waiting / 0 Succeeded / 0 Failed
      ...
  - run: describe rs plain
    out: |
      Name:         plain
      Namespace:    $NS
      Selector:     app=plain
      Labels:       <none>
      Annotations:  <none>
      Replicas:     0 current / 1 desired
      Pods Status:  0 Running / 0 Waiting / 0 Succeeded / 0 Failed
      ...

- name: a namespace with quota and limits
  steps:
  - run: create quota small --hard=pods=2
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: LimitRange
      metadata: {name: limits}
      spec: {limits: [{type: Container, default: {cpu: 500m}, max: {cpu: "1"}}]}
    out: limitrange/limits created
  - run: get limitrange limits -o jsonpath='{.spec.limits[0]}'
    out: '{"default":{"cpu":"500m"},"defaultRequest":{"cpu":"500m"},"max":{"cpu":"1"},"type":"Container"}'
  - run: describe namespace $NS
    out: |
      Name:         $NS
      Labels:       kubernetes.io/metadata.name=$NS
      Annotations:  <none>
      Status:       Active

      Resource Quotas
      ...

      Resource Limits
       Type       Resource  Min  Max  Default Request  Default Limit  Max Limit/Request Ratio
       ----       --------  ---  ---  ---------------  -------------  -----------------------
       Container  cpu       -    1    500m             500m           -

- name: an ingress and a network policy
  steps:
  - run: create ingress site --rule=example.com/=web:80
  - run: describe ingress site
    out: |
      Name:             site
      Labels:           <none>
      Namespace:        $NS
      Address:
      Ingress Class:    <none>
      Default backend:  <default>
      Rules:
        Host         Path  Backends
        ----         ----  --------
        example.com
                     /   web:80 (<any>)
      Annotations:   <none>
      Events:        <none>
  - run: create -f -
    stdin: |
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: closed}
      spec: {podSelector: {matchLabels: {app: web}}}
  - run: describe netpol closed
    out: |
      Name:         closed
      Namespace:    $NS
      Created on:   <any>
      Labels:       <none>
      Annotations:  <none>
      Spec:
        PodSelector:     app=web
        Allowing ingress traffic:
          <none> (Selected pods are isolated for ingress connectivity)
        Not affecting egress traffic
        Policy Types: Ingress

- name: roles and bindings
  steps:
  - run: create role reader --verb=get,list --resource=pods
  - run: describe role reader
    out: |
      Name:         reader
      Labels:       <none>
      Annotations:  <none>
      PolicyRule:
        Resources  Non-Resource URLs  Resource Names  Verbs
        ---------  -----------------  --------------  -----
        pods       []                 []              [get list]
  - run: create rolebinding readers --role=reader --serviceaccount=$NS:robot
  - run: describe rolebinding readers
    out: |
      Name:         readers
      Labels:       <none>
      Annotations:  <none>
      Role:
        Kind:  Role
        Name:  reader
      Subjects:
        Kind            Name   Namespace
        ----            ----   ---------
        ServiceAccount  robot  $NS

- name: a claim, a volume and a storage class
  files:
    storage.yaml: |
      apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: claim}
      spec: {accessModes: [ReadWriteOnce], storageClassName: fast, resources: {requests: {storage: 1Gi}}}
      ---
      apiVersion: storage.k8s.io/v1
      kind: StorageClass
      metadata: {name: $NS-fast}
      provisioner: example.com/disk
  steps:
  - run: create -f storage.yaml
  - run: describe pvc claim
    out: |
      Name:          claim
      Namespace:     $NS
      StorageClass:  fast
      Status:        Pending
      Volume:
      Labels:        <none>
      Annotations:   <none>
      Finalizers:    <any>
      Capacity:
      Access Modes:
      VolumeMode:    Filesystem
      Used By:       <none>
      Events:        <none>
  - run: describe storageclass $NS-fast
    out: |
      Name:                  $NS-fast
      IsDefaultClass:        No
      Annotations:           <none>
      Provisioner:           example.com/disk
      Parameters:            <none>
      AllowVolumeExpansion:  <unset>
      MountOptions:          <none>
      ReclaimPolicy:         Delete
      VolumeBindingMode:     Immediate
      Events:                <none>
  - run: delete -f storage.yaml --wait=false

- name: a horizontal autoscaler and a disruption budget
  steps:
  - run: create deployment web --image=nginx
  - run: autoscale deployment web --min=2 --max=5 --cpu=70%
  - run: describe hpa web
    out: |
      Name:                     web
      Namespace:                $NS
      Labels:                   <none>
      Annotations:              <none>
      CreationTimestamp:        <any>
      Reference:                Deployment/web
      Metrics:                  ( current / target )
        resource cpu on pods  (as a percentage of request):  <unknown> / 70%
      Min replicas:  2
      Max replicas:  5
      Deployment pods:  0 current / 0 desired
      Events:  <none>
  - run: create pdb guard --selector=app=web --min-available=1
  - run: describe pdb guard
    out: |
      Name:           guard
      Namespace:      $NS
      Min available:  1
      Selector:       app=web
      Status:
          Allowed disruptions:  0
          Current:              0
          Desired:              0
          Total:                0
      Events:                   <none>

- name: by name prefix, and no match
  steps:
  - run: create configmap first-one
  - run: create configmap first-two
  - run: describe configmap first
    out: |
      Name:         first-one
      ...
      Name:         first-two
      ...
  - run: describe configmap absent
    exit: 1
    err: 'Error from server (NotFound): configmaps "absent" not found'

- name: events of an object
  files:
    event.yaml: |
      apiVersion: v1
      kind: Event
      metadata: {name: web.1}
      involvedObject: {apiVersion: v1, kind: Pod, name: web, namespace: $NS}
      type: Warning
      reason: Failed
      message: something went wrong
      source: {component: kubelet, host: node-1}
      firstTimestamp: "2026-01-02T03:04:05Z"
      lastTimestamp: "2026-01-02T03:04:05Z"
      count: 3
      ---
      apiVersion: v1
      kind: Event
      metadata: {name: web.2}
      involvedObject: {apiVersion: v1, kind: Pod, name: other, namespace: $NS}
      type: Normal
      reason: Pulled
      message: image is here
      source: {component: kubelet}
      firstTimestamp: "2026-01-02T03:05:05Z"
      lastTimestamp: "2026-01-02T03:05:05Z"
      count: 1
  steps:
  - run: create -f event.yaml
    out: |
      event/web.1 created
      event/web.2 created
  - run: events
    out: |
      LAST SEEN   TYPE      REASON   OBJECT      MESSAGE
      <age> (x3 over <age>)   Warning   Failed   Pod/web     something went wrong
      <age>        Normal    Pulled   Pod/other   image is here
  - run: events --for=pod/web --no-headers
    out: <age> (x3 over <age>)   Warning   Failed   Pod/web   something went wrong
  - run: events --types=Normal --no-headers
    out: <age>   Normal   Pulled   Pod/other   image is here
  - run: get events
    out: |
      LAST SEEN   TYPE      REASON   OBJECT      MESSAGE
      <age>         Warning   Failed   pod/web     something went wrong
      <age>         Normal    Pulled   pod/other   image is here
  - run: get events --field-selector=involvedObject.name=web,type=Warning -o name
    out: event/web.1
  - run: get events.v1.events.k8s.io web.1 -o jsonpath='{.apiVersion} {.regarding.name} {.note} {.deprecatedCount}'
    out: events.k8s.io/v1 web something went wrong 3

- name: events in the description of an object
  steps:
  - run: run web --image=nginx
  - run: get pod web -o jsonpath='{.metadata.uid}'
    save: identity
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Event
      metadata: {name: web.1}
      involvedObject: {apiVersion: v1, kind: Pod, name: web, namespace: $NS, uid: $identity}
      type: Warning
      reason: Failed
      message: something went wrong
      source: {component: kubelet, host: node-1}
      firstTimestamp: "2026-01-02T03:04:05Z"
      lastTimestamp: "2026-01-02T03:04:05Z"
      count: 3
  - run: describe pod web
    out: |
      ...
      Events:
        Type     Reason  Age                  From     Message
        ----     ------  ----                 ----     -------
        Warning  Failed  <age> (x3 over <age>)   kubelet  something went wrong
      ...

- name: an event expires with its lease
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Event
      metadata: {name: one}
      involvedObject: {kind: Pod, name: web, namespace: $NS}
      reason: Seen
  - run: etcdctl get /registry/events/$NS/one --write-out=fields
    out: |
      ...
      /"Lease" : -[1-9]\d*/
      ...
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Event
      metadata: {name: two}
      involvedObject: {kind: Pod, name: web, namespace: elsewhere}
    exit: 1
    err: 'The Event "two" is invalid: involvedObject.namespace: Invalid value: "elsewhere": does not match event.namespace'
