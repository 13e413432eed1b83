# `kubectl set`, `scale`, `autoscale` and `rollout`.

- name: images
  steps:
  - run: create deployment web --image=nginx:1.26 --image=busybox:1
  - run: set image deployment/web nginx=nginx:1.27
    out: deployment.apps/web image updated
  - run: set image deployment/web *=one:1
    out: deployment.apps/web image updated
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[*].image} {.metadata.generation}'
    out: one:1 one:1 3
  - run: set image deployment/web *=one:1
    out: ''
  - run: set image deployment/web absent=one:1
    exit: 1
    err: 'error: unable to find container named "absent"'
  - run: run single --image=nginx:1
  - run: set image pod/single single=nginx:2
    out: pod/single image updated

- name: environment
  steps:
  - run: create deployment web --image=nginx
  - run: create configmap settings --from-literal=level=7
  - run: set env deployment/web A=1 B=2
    out: deployment.apps/web env updated
  - run: set env deployment/web --from=configmap/settings --prefix=SET_
    out: deployment.apps/web env updated
    err: 'Warning: key level transferred to LEVEL'
  - run: set env deployment/web A-
    out: deployment.apps/web env updated
  - run: set env deployment/web --list
    out: |
      # Deployment web, container nginx
      B=2
      # SET_LEVEL from configmap settings, key level
  - run: set env deployment/web --list --resolve
    out: |
      # Deployment web, container nginx
      B=2
      SET_LEVEL=7

- name: resources
  steps:
  - run: create deployment web --image=nginx
  - run: set resources deployment web --limits=cpu=200m,memory=512Mi --requests=cpu=0.1
    out: deployment.apps/web resource requirements updated
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[0].resources}'
    out: '{"limits":{"cpu":"200m","memory":"512Mi"},"requests":{"cpu":"100m"}}'
  - run: set resources deployment web --limits=cpu=0 --requests=cpu=0
    out: deployment.apps/web resource requirements updated
  - run: set resources deployment web --limits=cpu=1 --requests=cpu=2
    exit: 1
    err: '/The Deployment "web" is invalid: spec.template.spec.containers\[0\].resources.requests: Invalid value: "2": must be less than or equal to cpu limit of 1|error: failed to patch resources update to pod template .*must be less than or equal to cpu limit of 1/'

- name: selector, service account and subject
  steps:
  - run: create service clusterip web --tcp=80
  - run: set selector service web app=other,tier=front
    out: service/web selector updated
  - run: get service web -o jsonpath='{.spec.selector}'
    out: '{"app":"other","tier":"front"}'
  - run: create deployment web --image=nginx
  - run: set serviceaccount deployment web robot
    out: deployment.apps/web serviceaccount updated
  - run: get deployment web -o jsonpath='{.spec.template.spec.serviceAccountName} {.spec.template.spec.serviceAccount}'
    out: robot robot
  - run: create rolebinding readers --role=reader --user=ann
  - run: set subject rolebinding readers --user=bob --group=team --serviceaccount=$NS:robot
    out: rolebinding.rbac.authorization.k8s.io/readers subjects updated
  - run: get rolebinding readers -o wide
    out: |
      NAME      ROLE          AGE   USERS     GROUPS   SERVICEACCOUNTS
      readers   Role/reader   <age>    ann, bob   team     $NS/robot

- name: set without the server
  files:
    web.yaml: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: main, image: nginx:1}]}
  steps:
  - run: set image -f web.yaml main=nginx:2 --local -o jsonpath='{.spec.template.spec.containers[0].image}'
    out: nginx:2
  - run: create -f web.yaml
  - run: set image -f web.yaml main=nginx:2 --dry-run=server
    out: deployment.apps/web image updated (server dry run)
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[0].image}'
    out: nginx:1

- name: scale
  steps:
  - run: create deployment web --image=nginx --replicas=2
  - run: scale deployment web --replicas=5
    out: deployment.apps/web scaled
  - run: get deployment web -o jsonpath='{.spec.replicas} {.metadata.generation}'
    out: 5 2
  - run: scale deployment web --replicas=3 --current-replicas=5
    out: deployment.apps/web scaled
  - run: scale deployment web --replicas=3 --current-replicas=5
    exit: 1
    err: 'error: Expected replicas to be 5, was 3'
  - run: scale deployment web --replicas=3
    out: deployment.apps/web scaled
  - run: scale deployment web --replicas=1 --dry-run=server
    out: deployment.apps/web scaled (server dry run)
  - run: scale deployment web --replicas=1 --resource-version=1
    exit: 1
    err: '/error: Expected resource version to be 1, was \d+/'
  - run: scale deployment absent --replicas=1
    exit: 1
    err: 'Error from server (NotFound): deployments.apps "absent" not found'
  - run: scale deployment web --replicas=-1
    exit: 1
    err: 'error: The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0'

- name: scale of other resources
  files:
    set.yaml: |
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
      kind: ReplicaSet
      metadata: {name: plain}
      spec:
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
  steps:
  - run: create -f set.yaml
  - run: scale statefulset/set rs/plain rc/old --replicas=4
    out: |
      statefulset.apps/set scaled
      replicaset.apps/plain scaled
      replicationcontroller/old scaled
  - run: get -f set.yaml -o jsonpath='{.items[*].spec.replicas}'
    out: 4 4 4
  - run: create configmap one
  - run: scale configmap one --replicas=2
    exit: 1
    err: 'Error from server (NotFound): the server could not find the requested resource'

- name: autoscale
  steps:
  - run: create deployment web --image=nginx
  - run: autoscale deployment web --min=2 --max=5 --cpu=70%
    out: horizontalpodautoscaler.autoscaling/web autoscaled
  - run: get hpa web
    out: |
      NAME   REFERENCE        TARGETS              MINPODS   MAXPODS   REPLICAS   AGE
      web    Deployment/web   cpu: <unknown>/70%   2         5         0          <age>
  - run: autoscale deployment web --name=second --max=3
    out: horizontalpodautoscaler.autoscaling/second autoscaled
  - run: get hpa second -o jsonpath='{.spec.minReplicas} {.spec.metrics}'
    out: '1 [{"resource":{"name":"cpu","target":{"averageUtilization":80,"type":"Utilization"}},"type":"Resource"}]'
  - run: autoscale deployment web --name=third --min=5 --max=3
    exit: 1
    err: 'error: --max=MAXPODS must be larger or equal to --min=MINPODS, max: 3, min: 5'

- name: rollout restart, pause and resume
  steps:
  - run: create deployment web --image=nginx
  - run: rollout restart deployment web
    out: deployment.apps/web restarted
  - run: get deployment web -o jsonpath='{.spec.template.metadata.annotations.kubectl\.kubernetes\.io/restartedAt}'
    out: /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/
  - run: rollout pause deployment web
    out: deployment.apps/web paused
  - run: rollout pause deployment web
    exit: 1
    err: 'error: deployments.apps "web" is already paused'
  - run: rollout restart deployment web
    exit: 1
    err: 'error: deployments.apps "web" can''t restart paused deployment (run rollout resume first)'
  - run: rollout resume deployment web
    out: deployment.apps/web resumed
  - run: rollout resume deployment web
    exit: 1
    err: 'error: deployments.apps "web" is not paused'
  - run: get deployment web -o jsonpath='{.metadata.generation}|{.spec.paused}'
    out: 4|

- name: rollout status of a deployment
  steps:
  - run: create deployment web --image=nginx --replicas=2
  - run: rollout status deployment web --watch=false
    out: 'Waiting for deployment spec update to be observed...'
  - run: patch deployment web --subresource=status --type=merge -p '{"status":{"observedGeneration":1,"replicas":2,"updatedReplicas":1}}'
  - run: rollout status deployment web --watch=false
    out: 'Waiting for deployment "web" rollout to finish: 1 out of 2 new replicas have been updated...'
  - run: patch deployment web --subresource=status --type=merge -p '{"status":{"updatedReplicas":2,"availableReplicas":1,"readyReplicas":1}}'
  - run: rollout status deployment web
    ends: true
    while:
    - run: patch deployment web --subresource=status --type=merge -p '{"status":{"availableReplicas":2,"readyReplicas":2}}'
    out: |
      Waiting for deployment "web" rollout to finish: 1 of 2 updated replicas are available...
      deployment "web" successfully rolled out
  - run: rollout status deployment web
    out: deployment "web" successfully rolled out

- name: rollout status times out
  steps:
  - run: create deployment web --image=nginx
  - run: rollout status deployment web --timeout=3s
    exit: 1
    out: Waiting for deployment spec update to be observed...
    err: |
      ...
      error: timed out waiting for the condition
  - run: patch deployment web --subresource=status --type=merge -p '{"status":{"observedGeneration":1,"conditions":[{"type":"Progressing","status":"False","reason":"ProgressDeadlineExceeded"}]}}'
  - run: rollout status deployment web
    exit: 1
    err: 'error: deployment "web" exceeded its progress deadline'

- name: rollout status of other resources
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
      ---
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: agent}
      spec:
        selector: {matchLabels: {app: agent}}
        template:
          metadata: {labels: {app: agent}}
          spec: {containers: [{name: main, image: agent:1}]}
  steps:
  - run: create -f sets.yaml
  - run: patch daemonset agent --subresource=status --type=merge -p '{"status":{"observedGeneration":1,"desiredNumberScheduled":1,"updatedNumberScheduled":1,"numberAvailable":1,"currentNumberScheduled":1,"numberReady":1,"numberMisscheduled":0}}'
    out: daemonset.apps/agent patched
  - run: rollout status daemonset agent
    out: daemon set "agent" successfully rolled out
  - run: patch statefulset set --subresource=status --type=merge -p '{"status":{"observedGeneration":1,"replicas":1,"readyReplicas":1,"currentReplicas":1,"updatedReplicas":1,"currentRevision":"set-1","updateRevision":"set-1"}}'
    out: statefulset.apps/set patched
  - run: rollout status statefulset set
    out: /statefulset rolling update complete 1 pods at revision set-1...|partitioned roll out complete. 1 new pods have been updated.../
  - run: rollout restart daemonset/agent statefulset/set
    out: |
      daemonset.apps/agent restarted
      statefulset.apps/set restarted
  - run: create configmap one
  - run: rollout status configmap one
    exit: 1
    err: 'error: no status viewer has been implemented for ConfigMap'

- name: rollout history and undo
  files:
    revisions.yaml: &revisions |
      apiVersion: apps/v1
      kind: ReplicaSet
      metadata:
        name: web-1
        labels: {app: web, pod-template-hash: "1"}
        annotations: {deployment.kubernetes.io/revision: "1", kubernetes.io/change-cause: first}
      spec:
        replicas: 0
        selector: {matchLabels: {app: web, pod-template-hash: "1"}}
        template:
          metadata: {labels: {app: web, pod-template-hash: "1"}}
          spec: {containers: [{name: nginx, image: "nginx:1.26"}]}
      ---
      apiVersion: apps/v1
      kind: ReplicaSet
      metadata:
        name: web-2
        labels: {app: web, pod-template-hash: "2"}
        annotations: {deployment.kubernetes.io/revision: "2"}
      spec:
        replicas: 1
        selector: {matchLabels: {app: web, pod-template-hash: "2"}}
        template:
          metadata: {labels: {app: web, pod-template-hash: "2"}}
          spec: {containers: [{name: nginx, image: "nginx:1.27"}]}
    own.gotemplate: '{"metadata":{"ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"{{.metadata.name}}","uid":"{{.metadata.uid}}","controller":true}]}}'
  steps:
  - run: create deployment web --image=nginx:1.27
  - run: annotate deployment web deployment.kubernetes.io/revision=2
  - run: create -f revisions.yaml
  - run: get deployment web -o go-template-file=own.gotemplate
    save: owner
  - run: patch rs web-1 --type=merge -p '$owner'
    out: replicaset.apps/web-1 patched
  - run: patch rs web-2 --type=merge -p '$owner'
    out: replicaset.apps/web-2 patched
  - run: rollout history deployment web
    out: |
      deployment.apps/web
      REVISION  CHANGE-CAUSE
      1         first
      2         <none>

  - run: rollout history deployment web --revision=1
    out: |
      deployment.apps/web with revision #1
      Pod Template:
        Labels:	app=web
      	pod-template-hash=1
        Annotations:	kubernetes.io/change-cause: first
        Containers:
         nginx:
          Image:	nginx:1.26
          Port:	<none>
          Host Port:	<none>
          Environment:	<none>
          Mounts:	<none>
        Volumes:	<none>
        Node-Selectors:	<none>
        Tolerations:	<none>

  - run: rollout undo deployment web --dry-run=server
    out: deployment.apps/web rolled back (server dry run)
  - run: rollout undo deployment web
    out: deployment.apps/web rolled back
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[0].image} {.spec.template.metadata.labels}'
    out: 'nginx:1.26 {"app":"web"}'
  - run: rollout undo deployment web --to-revision=1
    out: 'deployment.apps/web skipped rollback (current template already matches revision 1)'
  - run: rollout undo deployment web --to-revision=7
    exit: 1
    err: 'error: unable to find specified revision 7 in history'

- name: rollout history of a daemon set
  files:
    agent.yaml: |
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: agent}
      spec:
        selector: {matchLabels: {app: agent}}
        template:
          metadata: {labels: {app: agent}}
          spec: {containers: [{name: main, image: "agent:2"}]}
      ---
      apiVersion: apps/v1
      kind: ControllerRevision
      metadata: {name: agent-1, labels: {app: agent}}
      revision: 1
      data: {spec: {template: {$patch: replace, metadata: {labels: {app: agent}}, spec: {containers: [{name: main, image: "agent:1"}]}}}}
      ---
      apiVersion: apps/v1
      kind: ControllerRevision
      metadata: {name: agent-2, labels: {app: agent}}
      revision: 2
      data: {spec: {template: {$patch: replace, metadata: {labels: {app: agent}}, spec: {containers: [{name: main, image: "agent:2"}]}}}}
    own.gotemplate: '{"metadata":{"ownerReferences":[{"apiVersion":"apps/v1","kind":"DaemonSet","name":"{{.metadata.name}}","uid":"{{.metadata.uid}}","controller":true}]}}'
  steps:
  - run: create -f agent.yaml
    out: |
      daemonset.apps/agent created
      controllerrevision.apps/agent-1 created
      controllerrevision.apps/agent-2 created
  - run: get daemonset agent -o go-template-file=own.gotemplate
    save: owner
  - run: patch controllerrevision agent-1 --type=merge -p '$owner'
    out: controllerrevision.apps/agent-1 patched
  - run: patch controllerrevision agent-2 --type=merge -p '$owner'
    out: controllerrevision.apps/agent-2 patched
  - run: get controllerrevision agent-1
    out: |
      NAME      CONTROLLER             REVISION   AGE
      agent-1   daemonset.apps/agent   1          <age>
  - run: rollout history daemonset agent
    out: |
      daemonset.apps/agent
      REVISION  CHANGE-CAUSE
      1         <none>
      2         <none>

  - run: rollout undo daemonset agent
    out: daemonset.apps/agent rolled back
  - run: get daemonset agent -o jsonpath='{.spec.template.spec.containers[0].image}'
    out: agent:1
