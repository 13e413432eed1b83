# `kubectl create` and its subcommands, most of which send protobuf.

- name: a namespace
  steps:
  - run: create namespace $NS-made
    out: namespace/$NS-made created
  - run: get namespace $NS-made
    out: |
      NAME   STATUS   AGE
      $NS-made   Active   <age>
  - run: get namespace $NS-made -o jsonpath='{.metadata.labels}{.spec.finalizers}{.status.phase}'
    out: '{"kubernetes.io/metadata.name":"$NS-made"}["kubernetes"]Active'
  - run: create namespace $NS-made
    exit: 1
    err: 'Error from server (AlreadyExists): namespaces "$NS-made" already exists'

- name: a configmap from literals
  steps:
  - run: create configmap colours --from-literal=sky=blue --from-literal=grass=green
    out: configmap/colours created
  - run: get configmap colours
    out: |
      NAME      DATA   AGE
      colours   2      <age>
  - run: get configmap colours -o yaml
    out: |
      apiVersion: v1
      data:
        grass: green
        sky: blue
      kind: ConfigMap
      metadata:
        creationTimestamp: "<time>"
        name: colours
        namespace: $NS
        resourceVersion: "<rv>"
        uid: <uid>

- name: a configmap from files, a directory and an env file
  files:
    game.properties: |
      enemies=aliens
      lives=3
    folder/one: first
    folder/two: second
    variables.env: |
      # a comment
      LEVEL=7
      NAME=holdfast
  steps:
  - run: create configmap file --from-file=game.properties --from-file=renamed=folder/one
    out: configmap/file created
  - run: get configmap file -o jsonpath='{.data.game\.properties}{.data.renamed}'
    out: |
      enemies=aliens
      lives=3
      first
  - run: create configmap folder --from-file=folder
    out: configmap/folder created
  - run: get configmap folder -o jsonpath='{.data}'
    out: '{"one":"first","two":"second"}'
  - run: create configmap variables --from-env-file=variables.env
    out: configmap/variables created
  - run: get configmap variables -o jsonpath='{.data}'
    out: '{"LEVEL":"7","NAME":"holdfast"}'

- name: an immutable configmap through a file
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: stone}
      immutable: true
      data: {age: old}
    out: configmap/stone created
  - run: patch configmap stone -p '{"data":{"age":"new"}}'
    exit: 1
    err: 'The ConfigMap "stone" is invalid: data: Forbidden: field is immutable when `immutable` is set'
  - run: patch configmap stone -p '{"immutable":false}'
    exit: 1
    err: 'The ConfigMap "stone" is invalid: immutable: Forbidden: field is immutable when `immutable` is set'
  - run: label configmap stone kind=hard
    out: configmap/stone labeled

- name: a generic secret
  steps:
  - run: create secret generic door --from-literal=key=open --from-literal=code=1234
    out: secret/door created
  - run: get secret door
    out: |
      NAME   TYPE     DATA   AGE
      door   Opaque   2      <age>
  - run: get secret door -o jsonpath='{.data.key} {.data.code} {.type}'
    out: b3Blbg== MTIzNA== Opaque
  - run: create secret generic typed --type=example.com/kind --from-literal=a=b
    out: secret/typed created
  - run: get secrets --field-selector=type=example.com/kind
    out: |
      NAME    TYPE               DATA   AGE
      typed   example.com/kind   1      <age>

- name: a docker-registry secret
  steps:
  - run: create secret docker-registry puller --docker-server=registry.example.com --docker-username=ann --docker-password=secret --docker-email=ann@example.com
    out: secret/puller created
  - run: get secret puller
    out: |
      NAME     TYPE                             DATA   AGE
      puller   kubernetes.io/dockerconfigjson   1      <age>
  - run: get secret puller -o go-template='{{index .data ".dockerconfigjson" | base64decode}}'
    out: '{"auths":{"registry.example.com":{"username":"ann","password":"secret","email":"ann@example.com","auth":"YW5uOnNlY3JldA=="}}}'

- name: a TLS secret
  files:
    tls.crt: |
      -----BEGIN CERTIFICATE-----
      MIIBgzCCASmgAwIBAgIUZ+X3Vj3LKIUguBhRiBAdLqaq7HQwCgYIKoZIzj0EAwIw
      FjEUMBIGA1UEAwwLZXhhbXBsZS5jb20wIBcNMjYxMTI3MDQzMDIzWhgPMjEyNjEx
      MDMwNDMwMjNaMBYxFDASBgNVBAMMC2V4YW1wbGUuY29tMFkwEwYHKoZIzj0CAQYI
      KoZIzj0DAQcDQgAE+pmaCQtXgz+qyThanNnNjRExJ1QqRZS2Oa1P55iw1gjNNFoJ
      mN4c0pXubMTGSAZvhXsJdTF3BqGtsABe34lDxaNTMFEwHQYDVR0OBBYEFCdHmIf9
      4VvK3j8N6aw+3i5nsWwnMB8GA1UdIwQYMBaAFCdHmIf94VvK3j8N6aw+3i5nsWwn
      MA8GA1UdEwEB/wQFMAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAPeSyQoqBfOPxxx5
      jCjz5cXnGuFBszAxCija9p2y/H5EAiBrsPhciUXkZQa5OL6x9Q8lPnQAEEi559H+
      TrgpPSr3eA==
      -----END CERTIFICATE-----
    tls.key: |
      -----BEGIN PRIVATE KEY-----
      MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg/bMCDGJG+3IyJ77+
      aQrXFid/vAwqHseNwHM5w5htF4yhRANCAAT6mZoJC1eDP6rJOFqc2c2NETEnVCpF
      lLY5rU/nmLDWCM00WgmY3hzSle5sxMZIBm+Fewl1MXcGoa2wAF7fiUPF
      -----END PRIVATE KEY-----
  steps:
  - run: create secret tls site --cert=tls.crt --key=tls.key
    out: secret/site created
  - run: get secret site
    out: |
      NAME   TYPE                DATA   AGE
      site   kubernetes.io/tls   2      <age>
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: Secret
      metadata: {name: half}
      type: kubernetes.io/tls
      stringData: {tls.crt: x}
    exit: 1
    err: 'The Secret "half" is invalid: data[tls.key]: Required value'

- name: a deployment
  steps:
  - run: create deployment web --image=nginx:1.27 --replicas=3 --port=80
    out: deployment.apps/web created
  - run: get deployment web
    out: |
      NAME   READY   UP-TO-DATE   AVAILABLE   AGE
      web    0/3     0            0           <age>
  - run: get deployment web -o wide
    out: |
      NAME   READY   UP-TO-DATE   AVAILABLE   AGE   CONTAINERS   IMAGES       SELECTOR
      web    0/3     0            0           <age>   nginx        nginx:1.27   app=web
  - run: get deployment web -o yaml
    out: |
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        creationTimestamp: "<time>"
        generation: 1
        labels:
          app: web
        name: web
        namespace: $NS
        resourceVersion: "<rv>"
        uid: <uid>
      spec:
        progressDeadlineSeconds: 600
        replicas: 3
        revisionHistoryLimit: 10
        selector:
          matchLabels:
            app: web
        strategy:
          rollingUpdate:
            maxSurge: 25%
            maxUnavailable: 25%
          type: RollingUpdate
        template:
          metadata:
            labels:
              app: web
          spec:
            containers:
            - image: nginx:1.27
              imagePullPolicy: IfNotPresent
              name: nginx
              ports:
              - containerPort: 80
                protocol: TCP
              resources: {}
              terminationMessagePath: /dev/termination-log
              terminationMessagePolicy: File
            dnsPolicy: ClusterFirst
            restartPolicy: Always
            schedulerName: default-scheduler
            securityContext: {}
            terminationGracePeriodSeconds: 30
      status: {}
  - run: create deployment web --image=nginx
    exit: 1
    err: 'error: failed to create deployment: deployments.apps "web" already exists'

- name: a deployment of two images with a command
  steps:
  - run: create deployment two --image=busybox --image=nginx:1.27
    out: deployment.apps/two created
  - run: get deployment two -o jsonpath='{range .spec.template.spec.containers[*]}{.name} {.image} {.imagePullPolicy}{"\n"}{end}'
    out: |
      busybox busybox Always
      nginx nginx:1.27 IfNotPresent
  - run: create deployment tick --image=busybox -- date -u
    out: deployment.apps/tick created
  - run: get deployment tick -o jsonpath='{.spec.template.spec.containers[0].command}'
    out: '["date","-u"]'

- name: a job
  steps:
  - run: create job once --image=busybox -- date
    out: job.batch/once created
  - run: get job once
    out: |
      NAME   STATUS    COMPLETIONS   DURATION   AGE
      once   Running   0/1                      <age>
  - run: get job once -o jsonpath='{.spec.backoffLimit} {.spec.completionMode} {.spec.completions} {.spec.parallelism} {.spec.suspend} {.spec.podReplacementPolicy} {.spec.template.spec.restartPolicy}'
    out: 6 NonIndexed 1 1 false TerminatingOrFailed Never
  - run: get job once -o jsonpath='{.spec.selector.matchLabels}'
    out: '{"batch.kubernetes.io/controller-uid":"<uid>"}'
  - run: get job once -o jsonpath='{.spec.template.metadata.labels}'
    out: '{"batch.kubernetes.io/controller-uid":"<uid>","batch.kubernetes.io/job-name":"once","controller-uid":"<uid>","job-name":"once"}'

- name: a cronjob, and a job from it
  steps:
  - run: create cronjob nightly --image=busybox --schedule='0 3 * * *' -- date
    out: cronjob.batch/nightly created
  - run: get cronjob nightly
    out: |
      NAME      SCHEDULE    TIMEZONE   SUSPEND   ACTIVE   LAST SCHEDULE   AGE
      nightly   0 3 * * *   <none>     False     0        <none>          <age>
  - run: get cronjob nightly -o jsonpath='{.spec.concurrencyPolicy} {.spec.successfulJobsHistoryLimit} {.spec.failedJobsHistoryLimit} {.spec.suspend}'
    out: Allow 3 1 false
  - run: create job now --from=cronjob/nightly
    out: job.batch/now created
  - run: get job now -o jsonpath='{.metadata.annotations} {.metadata.ownerReferences[0].kind} {.metadata.ownerReferences[0].name} {.metadata.ownerReferences[0].controller}'
    out: '{"cronjob.kubernetes.io/instantiate":"manual"} CronJob nightly true'
  - run: create cronjob bad --image=busybox --schedule='every day'
    exit: 1
    err: '/error: failed to create cronjob: CronJob.batch "bad" is invalid: spec.schedule: Invalid value: "every day": .*/'

- name: a role and its binding
  steps:
  - run: create role reader --verb=get,list,watch --resource=pods,deployments.apps
    out: role.rbac.authorization.k8s.io/reader created
  - run: get role reader -o jsonpath='{.rules}'
    out: '[{"apiGroups":[""],"resources":["pods"],"verbs":["get","list","watch"]},{"apiGroups":["apps"],"resources":["deployments"],"verbs":["get","list","watch"]}]'
  - run: get role reader
    out: |
      NAME     CREATED AT
      reader   <time>
  - run: create rolebinding readers --role=reader --user=ann --group=team --serviceaccount=$NS:robot
    out: rolebinding.rbac.authorization.k8s.io/readers created
  - run: get rolebinding readers -o wide
    out: |
      NAME      ROLE          AGE   USERS   GROUPS   SERVICEACCOUNTS
      readers   Role/reader   <age>    ann     team     $NS/robot
  - run: get rolebinding readers -o jsonpath='{.subjects}'
    out: '[{"apiGroup":"rbac.authorization.k8s.io","kind":"User","name":"ann"},{"apiGroup":"rbac.authorization.k8s.io","kind":"Group","name":"team"},{"kind":"ServiceAccount","name":"robot","namespace":"$NS"}]'

- name: a role for a resource that does not exist
  steps:
  - run: create role wrong --verb=get --resource=unknowns
    exit: 1
    err: "the server doesn't have a resource type \"unknowns\""

- name: a clusterrole and its binding
  steps:
  - run: create clusterrole $NS-reader --verb=get --resource=nodes --resource-name=one
    out: clusterrole.rbac.authorization.k8s.io/$NS-reader created
  - run: create clusterrole $NS-raw --verb=get --non-resource-url=/healthz
    out: clusterrole.rbac.authorization.k8s.io/$NS-raw created
  - run: create clusterrole $NS-sum --aggregation-rule=team=red
    out: clusterrole.rbac.authorization.k8s.io/$NS-sum created
  - run: get clusterrole $NS-reader -o jsonpath='{.rules}'
    out: '[{"apiGroups":[""],"resourceNames":["one"],"resources":["nodes"],"verbs":["get"]}]'
  - run: create clusterrolebinding $NS-readers --clusterrole=$NS-reader --group=team
    out: clusterrolebinding.rbac.authorization.k8s.io/$NS-readers created
  - run: get clusterrolebinding $NS-readers
    out: |
      NAME   ROLE   AGE
      $NS-readers   ClusterRole/$NS-reader   <age>
  - run: patch clusterrolebinding $NS-readers -p '{"roleRef":{"name":"other"}}'
    exit: 1
    err: 'The ClusterRoleBinding "$NS-readers" is invalid: roleRef: Invalid value: <any>: cannot change roleRef'
  - run: delete clusterrole,clusterrolebinding $NS-reader $NS-readers --ignore-not-found
    out: |
      clusterrole.rbac.authorization.k8s.io "$NS-reader" deleted
      clusterrolebinding.rbac.authorization.k8s.io "$NS-readers" deleted

- name: a service account
  steps:
  - run: create serviceaccount robot
    out: serviceaccount/robot created
  - run: get serviceaccounts robot
    out: |
      NAME    AGE
      robot   <age>
  - run: get serviceaccount default -o name
    eventually: true
    out: serviceaccount/default

- name: a quota
  steps:
  - run: create quota small --hard=pods=2,requests.cpu=1,limits.memory=1Gi
    out: resourcequota/small created
  - run: get quota small -o jsonpath='{.spec.hard}'
    out: '{"limits.memory":"1Gi","pods":"2","requests.cpu":"1"}'

- name: a quota whose scope does not match its resources
  steps:
  - run: create quota small --hard=services=1 --scopes=NotBestEffort
    exit: 1
    err: 'error: failed to create quota: ResourceQuota "small" is invalid: spec.scopes: Invalid value: ["NotBestEffort"]: unsupported scope applied to resource'

- name: an ingress
  steps:
  - run: create ingress site --class=nginx --rule='example.com/path*=web:80,tls=cert' --annotation=a=b
    out: ingress.networking.k8s.io/site created
  - run: get ingress site
    out: |
      NAME   CLASS   HOSTS         ADDRESS   PORTS     AGE
      site   nginx   example.com             80, 443   <age>
  - run: get ingress site -o jsonpath='{.spec.rules}'
    out: '[{"host":"example.com","http":{"paths":[{"backend":{"service":{"name":"web","port":{"number":80}}},"path":"/path","pathType":"Prefix"}]}}]'
  - run: create ingress rest --default-backend=web:http
    out: ingress.networking.k8s.io/rest created
  - run: get ingress rest
    out: |
      NAME   CLASS    HOSTS   ADDRESS   PORTS   AGE
      rest   <none>   *                 80      <age>

- name: services of each type
  steps:
  - run: create service clusterip inner --tcp=80:8080
    out: service/inner created
  - run: get service inner
    out: |
      NAME    TYPE        CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
      inner   ClusterIP   <ip>   <none>        80/TCP    <age>
  - run: create service clusterip headless --clusterip=None
    out: service/headless created
  - run: get service headless
    out: |
      NAME       TYPE        CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
      headless   ClusterIP   None         <none>        <none>    <age>
  - run: create service nodeport door --tcp=80:8080
    out: service/door created
  - run: get service door
    out: |
      NAME   TYPE       CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
      door   NodePort   <ip>   <none>        80:<port>/TCP   <age>
  - run: create service externalname outside --external-name=example.com
    out: service/outside created
  - run: get service outside
    out: |
      NAME      TYPE           CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE
      outside   ExternalName   <none>       example.com   <none>    <age>
  - run: create service loadbalancer balanced --tcp=80,443
    exit: 0
    out: service/balanced created
  - run: get service balanced -o wide
    out: |
      NAME       TYPE           CLUSTER-IP   EXTERNAL-IP   PORT(S)   AGE   SELECTOR
      balanced   LoadBalancer   <ip>   <pending>     80:<port>/TCP,443:<port>/TCP   <age>   app=balanced

- name: service fields allocated by the server
  steps:
  - run: create service clusterip inner --tcp=80:8080
    out: service/inner created
  - run: get service inner -o yaml
    out: |
      apiVersion: v1
      kind: Service
      metadata:
        creationTimestamp: "<time>"
        labels:
          app: inner
        name: inner
        namespace: $NS
        resourceVersion: "<rv>"
        uid: <uid>
      spec:
        clusterIP: <ip>
        clusterIPs:
        - <ip>
        internalTrafficPolicy: Cluster
        ipFamilies:
        - IPv4
        ipFamilyPolicy: SingleStack
        ports:
        - name: 80-8080
          port: 80
          protocol: TCP
          targetPort: 8080
        selector:
          app: inner
        sessionAffinity: None
        type: ClusterIP
      status:
        loadBalancer: {}

- name: addresses and ports that are already allocated
  steps:
  - run: create service nodeport first --tcp=80 --node-port=30999
    out: service/first created
  - run: create service nodeport second --tcp=80 --node-port=30999
    exit: 1
    err: 'error: failed to create NodePort service: Service "second" is invalid: spec.ports[0].nodePort: Invalid value: 30999: provided port is already allocated'
  - run: delete service first
    out: service "first" deleted from $NS namespace
  - run: create service nodeport second --tcp=80 --node-port=30999
    out: service/second created
  - run: delete service second
    out: service "second" deleted from $NS namespace
  - run: create service nodeport third --tcp=80 --node-port=80
    exit: 1
    err: 'error: failed to create NodePort service: Service "third" is invalid: spec.ports[0].nodePort: Invalid value: 80: provided port is not in the valid range. The range of valid ports is 30000-32767'
  - run: create service clusterip fourth --tcp=80 --clusterip=10.96.0.1
    exit: 1
    err: 'error: failed to create ClusterIP service: Service "fourth" is invalid: spec.clusterIPs: Invalid value: ["10.96.0.1"]: failed to allocate IP 10.96.0.1: provided IP is already allocated'

- name: a disruption budget
  steps:
  - run: create pdb guard --selector=app=web --min-available=50%
    out: poddisruptionbudget.policy/guard created
  - run: get pdb
    out: |
      NAME    MIN AVAILABLE   MAX UNAVAILABLE   ALLOWED DISRUPTIONS   AGE
      guard   50%             N/A               0                     <age>
  - run: create poddisruptionbudget other --selector=app=web --max-unavailable=1
    out: poddisruptionbudget.policy/other created
  - run: get pdb other
    out: |
      NAME    MIN AVAILABLE   MAX UNAVAILABLE   ALLOWED DISRUPTIONS   AGE
      other   N/A             1                 0                     <age>

- name: a priority class
  steps:
  - run: create priorityclass $NS-high --value=1000 --description=important
    out: priorityclass.scheduling.k8s.io/$NS-high created
  - run: get priorityclass $NS-high
    out: |
      NAME   VALUE   GLOBAL-DEFAULT   AGE   PREEMPTIONPOLICY
      $NS-high   1000   false   <age>   PreemptLowerPriority
  - run: patch priorityclass $NS-high -p '{"value":2000}'
    exit: 1
    err: 'The PriorityClass "$NS-high" is invalid: value: Forbidden: may not be changed in an update.'
  - run: delete priorityclass $NS-high
    out: priorityclass.scheduling.k8s.io "$NS-high" deleted

- name: several objects in one file
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      ---
      # nothing
      ---
      apiVersion: v1
      kind: ServiceAccount
      metadata: {name: two}
    out: |
      configmap/one created
      serviceaccount/two created
  - run: create -f -
    stdin: |
      {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "four"}}
    out: configmap/four created

- name: a list of objects
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: List
      items:
      - apiVersion: v1
        kind: ConfigMap
        metadata: {name: one}
      - apiVersion: v1
        kind: ServiceAccount
        metadata: {name: two}
    out: |
      configmap/one created
      serviceaccount/two created

- name: a directory of files
  files:
    all/a.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: a}
    all/b.json: |
      {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "b"}}
    all/deep/c.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: c}
  steps:
  - run: create -f all
    out: |
      configmap/a created
      secret/b created
  - run: create -f all -R
    exit: 1
    out: configmap/c created
    err: |
      Error from server (AlreadyExists): error when creating "all/a.yaml": configmaps "a" already exists
      Error from server (AlreadyExists): error when creating "all/b.json": secrets "b" already exists

- name: a generated name
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {generateName: made-}
    out: configmap/made-<random> created
  - run: get configmaps -o jsonpath='{.items[?(@.metadata.generateName=="made-")].metadata.name}'
    out: made-<random>

- name: an invalid command line sends no request
  steps:
  - run: create configmap
    exit: 1
    err: |
      error: exactly one NAME is required, got 0
      See 'kubectl create configmap -h' for help and examples
  - run: create deployment web
    exit: 1
    err: 'error: required flag(s) "image" not set'

- name: run creates a pod
  steps:
  - run: run web --image=nginx --port=80 --labels=tier=front --env=LEVEL=7
    out: pod/web created
  - run: get pod web
    out: |
      NAME   READY   STATUS    RESTARTS   AGE
      web    0/1     Pending   0          <age>
  - run: get pod web -o wide
    out: |
      NAME   READY   STATUS    RESTARTS   AGE   IP       NODE     NOMINATED NODE   READINESS GATES
      web    0/1     Pending   0          <age>    <none>   <none>   <none>           <none>
  - run: get pod web -o jsonpath='{.metadata.labels} {.status} {.spec.serviceAccountName} {.spec.priority} {.spec.preemptionPolicy} {.spec.enableServiceLinks}'
    out: '{"tier":"front"} {"phase":"Pending","qosClass":"BestEffort"} default 0 PreemptLowerPriority true'
  - run: get pod web -o jsonpath='{.spec.tolerations}'
    out: '[{"effect":"NoExecute","key":"node.kubernetes.io/not-ready","operator":"Exists","tolerationSeconds":300},{"effect":"NoExecute","key":"node.kubernetes.io/unreachable","operator":"Exists","tolerationSeconds":300}]'

- name: a pod gets the token of its service account
  steps:
  - run: run web --image=nginx
    out: pod/web created
  - run: get pod web -o jsonpath='{.spec.volumes[0].name} {.spec.containers[0].volumeMounts[0].mountPath} {.spec.containers[0].volumeMounts[0].readOnly}'
    out: kube-api-access-<random> /var/run/secrets/kubernetes.io/serviceaccount true

- name: run with a command, a restart policy and a service
  steps:
  - run: run tick --image=busybox --restart=Never --command -- date -u
    out: pod/tick created
  - run: get pod tick -o jsonpath='{.spec.restartPolicy} {.spec.containers[0].command}'
    out: Never ["date","-u"]
  - run: run web --image=nginx --port=80 --expose
    out: |
      pod/web created
      service/web created
  - run: run web --image=nginx --dry-run=client
    out: pod/web created (dry run)

- name: a pod whose service account is missing
  steps:
  - run: run lost --image=nginx --overrides='{"spec":{"serviceAccountName":"nobody"}}'
    exit: 1
    err: 'Error from server (Forbidden): pods "lost" is forbidden: error looking up service account $NS/nobody: serviceaccount "nobody" not found'

- name: expose a deployment, a pod and a service
  steps:
  - run: create deployment web --image=nginx --port=8080
    out: deployment.apps/web created
  - run: expose deployment web --port=80 --target-port=8080
    out: service/web exposed
  - run: get service web -o jsonpath='{.spec.ports} {.spec.selector} {.metadata.labels}'
    out: '[{"port":80,"protocol":"TCP","targetPort":8080}] {"app":"web"} {"app":"web"}'
  - run: run one --image=nginx --port=90
    out: pod/one created
  - run: expose pod one --name=single --type=NodePort
    out: service/single exposed
  - run: get service single -o jsonpath='{.spec.type} {.spec.ports[0].port} {.spec.selector}'
    out: 'NodePort 90 {"run":"one"}'
  - run: expose service web --name=again --port=81 --target-port=http
    out: service/again exposed
  - run: expose deployment web --name=web
    exit: 1
    err: 'Error from server (AlreadyExists): services "web" already exists'
  - run: expose deployment absent --port=80
    exit: 1
    err: 'Error from server (NotFound): deployments.apps "absent" not found'

- name: dry run modes
  steps:
  - run: create deployment web --image=nginx --dry-run=client -o yaml
    out: |
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        labels:
          app: web
        name: web
      spec:
        replicas: 1
        selector:
          matchLabels:
            app: web
        strategy: {}
        template:
          metadata:
            labels:
              app: web
          spec:
            containers:
            - image: nginx
              name: nginx
              resources: {}
      status: {}
  - run: create configmap a --from-literal=b=c --dry-run=server
    out: configmap/a created (server dry run)
  - run: get configmap a
    exit: 1
    err: 'Error from server (NotFound): configmaps "a" not found'
