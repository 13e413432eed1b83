# Discovery: resources, versions and fields, and the identity of the caller.

- name: versions
  steps:
  - run: version
    out: |
      Client Version: v1.37.<any>
      Kustomize Version: <any>
      Server Version: v1.37.1
  - run: version -o json
    out: |
      ...
        "serverVersion": {
      ...
          "major": "1",
      ...
          "minor": "37",
      ...
          "goVersion": "holdfast-<any>",
      ...
  # What `--match-server-version` compares. Only the official binary of this release has the same values.
  - run: version -o yaml
    out: |
      ...
      serverVersion:
      ...
        gitCommit: f78e722310e50bcaca9276be22276d9e91d91308
        gitTreeState: clean
        gitVersion: v1.37.1
      ...
  - run: cluster-info
    out: |
      Kubernetes control plane is running at $SERVER

      To further debug and diagnose cluster problems, use 'kubectl cluster-info dump'.

- name: groups and their versions
  steps:
  - run: api-versions
    out: |
      admissionregistration.k8s.io/v1
      apiextensions.k8s.io/v1
      apiregistration.k8s.io/v1
      apps/v1
      authentication.k8s.io/v1
      authorization.k8s.io/v1
      autoscaling/v1
      autoscaling/v2
      batch/v1
      certificates.k8s.io/v1
      coordination.k8s.io/v1
      discovery.k8s.io/v1
      events.k8s.io/v1
      flowcontrol.apiserver.k8s.io/v1
      networking.k8s.io/v1
      node.k8s.io/v1
      policy/v1
      rbac.authorization.k8s.io/v1
      resource.k8s.io/v1
      scheduling.k8s.io/v1
      storage.k8s.io/v1
      ...
      v1

- name: resources of a group
  steps:
  - run: api-resources --api-group=apps
    out: |
      NAME                  SHORTNAMES   APIVERSION   NAMESPACED   KIND
      controllerrevisions                apps/v1      true         ControllerRevision
      daemonsets            ds           apps/v1      true         DaemonSet
      deployments           deploy       apps/v1      true         Deployment
      replicasets           rs           apps/v1      true         ReplicaSet
      statefulsets          sts          apps/v1      true         StatefulSet
  - run: api-resources --api-group=apps -o name
    out: |
      controllerrevisions.apps
      daemonsets.apps
      deployments.apps
      replicasets.apps
      statefulsets.apps
  - run: api-resources --api-group=batch -o wide
    out: |
      NAME       SHORTNAMES   APIVERSION   NAMESPACED   KIND      VERBS                                                        CATEGORIES
      cronjobs   cj           batch/v1     true         CronJob   create,delete,deletecollection,get,list,patch,update,watch   all
      jobs                    batch/v1     true         Job       create,delete,deletecollection,get,list,patch,update,watch   all

- name: resources of the core group
  steps:
  - run: api-resources --api-group='' --no-headers
    out: |
      bindings                              v1   true   Binding
      componentstatuses   cs                v1   false  ComponentStatus
      configmaps               cm           v1   true   ConfigMap
      endpoints                ep           v1   true   Endpoints
      events                   ev           v1   true   Event
      limitranges              limits       v1   true   LimitRange
      namespaces               ns           v1   false  Namespace
      nodes                    no           v1   false  Node
      persistentvolumeclaims   pvc          v1   true   PersistentVolumeClaim
      persistentvolumes        pv           v1   false  PersistentVolume
      pods                     po           v1   true   Pod
      podtemplates                          v1   true   PodTemplate
      replicationcontrollers   rc           v1   true   ReplicationController
      resourcequotas           quota        v1   true   ResourceQuota
      secrets                               v1   true   Secret
      serviceaccounts          sa           v1   true   ServiceAccount
      services                 svc          v1   true   Service

- name: resources by verb
  steps:
  - run: api-resources --namespaced=false --verbs=list --sort-by=name --api-group=rbac.authorization.k8s.io -o name
    out: |
      clusterrolebindings.rbac.authorization.k8s.io
      clusterroles.rbac.authorization.k8s.io
  - run: api-resources --categories=all -o name
    out: |
      pods
      replicationcontrollers
      services
      daemonsets.apps
      deployments.apps
      replicasets.apps
      statefulsets.apps
      horizontalpodautoscalers.autoscaling
      cronjobs.batch
      jobs.batch
  - run: api-resources --verbs=list,create,bogus
    out: 'NAME   SHORTNAMES   APIVERSION   NAMESPACED   KIND'

- name: warm and cold caches
  steps:
  - run: api-resources --api-group=policy -o name
    out: poddisruptionbudgets.policy
  - run: api-resources --api-group=policy -o name --cached
    out: poddisruptionbudgets.policy
  - run: api-resources --api-group=policy -o name
    out: poddisruptionbudgets.policy

- name: explain a resource
  steps:
  - run: explain configmap
    out: |
      KIND:       ConfigMap
      VERSION:    v1

      DESCRIPTION:
          ConfigMap holds configuration data for pods to consume.

      FIELDS:
        apiVersion	<string>
      ...
          APIVersion defines the versioned schema of this representation of an object.
      ...
        data	<map[string]string>
      ...
        immutable	<boolean>
      ...
        metadata	<ObjectMeta>
      ...

- name: explain a field with enumerated values
  steps:
  - run: explain deployment.spec.strategy.type
    out: |
      GROUP:      apps
      KIND:       Deployment
      VERSION:    v1

      FIELD: type <string>
      ENUM:
          Recreate
          RollingUpdate

      DESCRIPTION:
          Type of deployment. Can be "Recreate" or "RollingUpdate". Default is
          RollingUpdate.
      / */
          Possible enum values:
           - `"Recreate"` Kill all existing pods before creating new ones.
           - `"RollingUpdate"` Replace the old ReplicaSets by new one using rolling
          update i.e gradually scale down the old ReplicaSets and scale up the new
          one.


- name: explain describes only apiVersion and kind
  steps:
  - run: explain role --max-depth=1 --recursive
    out: |
      ...
      FIELDS:
        apiVersion	<string>
        kind	<string>
        metadata	<ObjectMeta>
      ...

- name: explain a field without enumerated values
  steps:
  - run: explain pod.spec.containers.image
    out: |
      KIND:       Pod
      VERSION:    v1

      FIELD: image <string>


      DESCRIPTION:
          Container image name. More info:
          https://kubernetes.io/docs/concepts/containers/images This field is optional
          to allow higher level config management to default or override container
          images in workload controllers like Deployments and StatefulSets.


- name: explain recursively
  steps:
  - run: explain role --recursive
    out: |
      GROUP:      rbac.authorization.k8s.io
      KIND:       Role
      VERSION:    v1
      ...
      FIELDS:
      ...
        metadata	<ObjectMeta>
          annotations	<map[string]string>
      ...
        rules	<[]PolicyRule>
          apiGroups	<[]string>
          nonResourceURLs	<[]string>
          resourceNames	<[]string>
          resources	<[]string>
          verbs	<[]string> -required-

  - run: explain deploy.spec.strategy --recursive
    out: |
      ...
      FIELD: strategy <DeploymentStrategy>
      ...
      FIELDS:
        rollingUpdate	<RollingUpdateDeployment>
          maxSurge	<IntOrString>
          maxUnavailable	<IntOrString>
        type	<string>
      ...

- name: explain another version, and a missing field
  steps:
  - run: explain hpa.spec --api-version=autoscaling/v1
    out: |
      GROUP:      autoscaling
      KIND:       HorizontalPodAutoscaler
      VERSION:    v1
      ...
        targetCPUUtilizationPercentage	<integer>
      ...
  - run: explain pod.spec.bogus
    exit: 1
    err: 'error: field "bogus" does not exist'
  - run: explain bogus
    exit: 1
    err: 'the server doesn''t have a resource type "bogus"'

- name: auth whoami
  steps:
  - run: auth whoami
    out: |
      ATTRIBUTE   VALUE
      Username    kubernetes-admin
      Groups      [system:masters system:authenticated]
      ...
  - run: auth whoami -o jsonpath='{.status.userInfo.username}'
    out: kubernetes-admin

- name: auth can-i
  steps:
  - run: auth can-i create deployments
    out: 'yes'
  - run: auth can-i get /healthz
    out: 'yes'
