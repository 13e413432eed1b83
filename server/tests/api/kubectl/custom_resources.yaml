# Custom resources. Their groups start with `tabs`, because other cases see all groups and resources.

- name: a CRD
  files: &tabs
    kind.yaml: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: crontabs.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Namespaced
        names: {plural: crontabs, kind: CronTab, shortNames: [ct-$NS], categories: [$NS]}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              description: A program that runs at certain times.
              required: [spec]
              properties:
                spec:
                  type: object
                  required: [cronSpec]
                  properties:
                    cronSpec: {type: string, description: When to run., pattern: '^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$'}
                    image: {type: string, default: cron:1}
                    replicas: {type: integer, minimum: 1, maximum: 10, default: 1}
                    concurrency: {type: string, enum: [Allow, Forbid]}
                    env: {type: object, additionalProperties: {type: string}}
                status:
                  type: object
                  properties:
                    replicas: {type: integer}
                    labelSelector: {type: string}
                    lastRun: {type: string, format: date-time}
          subresources:
            status: {}
            scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.labelSelector}
          selectableFields:
          - {jsonPath: .spec.image}
          additionalPrinterColumns:
          - {name: Schedule, type: string, jsonPath: .spec.cronSpec}
          - {name: Replicas, type: integer, jsonPath: .spec.replicas}
          - {name: Image, type: string, jsonPath: .spec.image, priority: 1}
          - {name: Last Run, type: date, jsonPath: .status.lastRun}
          - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    tab.yaml: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: nightly, labels: {app: x}}
      spec: {cronSpec: "0 3 * * *"}
    bad.yaml: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: bad}
      spec: {cronSpec: nightly}
    unknown-field.yaml: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: sample}
      spec: {cronSpec: "0 4 * * *", bogus: 1}
      more: true
  steps:
  - run: apply -f kind.yaml
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com created
  - run: wait --for=condition=Established crd/crontabs.tabs.$NS.example.com
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com condition met
  - run: get crd crontabs.tabs.$NS.example.com
    out: |
      NAME                                 SCOPE        VERSIONS      CREATED AT
      crontabs.tabs.$NS.example.com   Namespaced   v1(storage)   <time>
  - run: get crd crontabs.tabs.$NS.example.com -o jsonpath='{range .status.conditions[*]}{.type} {.status} {.reason} {.message}{"\n"}{end}{.status.acceptedNames}{"\n"}{.status.storedVersions}{.spec.conversion}'
    out: |
      NamesAccepted True NoConflicts no conflicts found
      Established True InitialNamesAccepted the initial names have been accepted
      {"categories":["$NS"],"kind":"CronTab","listKind":"CronTabList","plural":"crontabs","shortNames":["ct-$NS"],"singular":"crontab"}
      ["v1"]{"strategy":"None"}
  - run: api-resources --api-group=tabs.$NS.example.com -o wide
    out: |
      NAME       SHORTNAMES    APIVERSION                     NAMESPACED   KIND      VERBS                                                        CATEGORIES
      crontabs   ct-$NS   tabs.$NS.example.com/v1   true         CronTab   delete,deletecollection,get,list,patch,create,update,watch   $NS
  - run: apply -f kind.yaml
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com unchanged
  - run: patch crd crontabs.tabs.$NS.example.com --type=json -p '[{"op":"remove","path":"/spec/versions/0/additionalPrinterColumns"}]'
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com patched
  - run: create -f tab.yaml
    out: crontab.tabs.$NS.example.com/nightly created
  - run: get ct-$NS
    eventually: true
    out: |
      NAME      AGE
      nightly   <age>
  - run: describe crd crontabs.tabs.$NS.example.com
    out: |
      Name:         crontabs.tabs.$NS.example.com
      Namespace:
      Labels:       <none>
      Annotations:  <none>
      API Version:  apiextensions.k8s.io/v1
      Kind:         CustomResourceDefinition
      Metadata:
        Creation Timestamp:  <time>
        Generation:          2
        Resource Version:    <rv>
        UID:                 <uid>
      Spec:
        Conversion:
          Strategy:  None
      ...
        Conditions:
          Last Transition Time:  <time>
          Message:               no conflicts found
          Reason:                NoConflicts
          Status:                True
          Type:                  NamesAccepted
          Last Transition Time:  <time>
          Message:               the initial names have been accepted
          Reason:                InitialNamesAccepted
          Status:                True
          Type:                  Established
        Stored Versions:
          v1
      Events:  <none>

- name: all output formats
  files: *tabs
  steps:
  - &define
    run: apply -f kind.yaml
  - &established
    run: wait --for=condition=Established crd/crontabs.tabs.$NS.example.com
  - run: get ct-$NS
    err: No resources found in $NS namespace.
  - run: create -f tab.yaml
    out: crontab.tabs.$NS.example.com/nightly created
  - run: create -f tab.yaml
    exit: 1
    err: 'Error from server (AlreadyExists): error when creating "tab.yaml": crontabs.tabs.$NS.example.com "nightly" already exists'
  - run: get ct-$NS
    out: |
      NAME      SCHEDULE    REPLICAS   LAST RUN   AGE
      nightly   0 3 * * *   1                     <age>
  - run: get crontabs.tabs.$NS.example.com nightly -o wide
    out: |
      NAME      SCHEDULE    REPLICAS   IMAGE    LAST RUN   AGE
      nightly   0 3 * * *   1          cron:1              <age>
  - run: get crontab.v1.tabs.$NS.example.com nightly --show-labels
    out: |
      NAME      SCHEDULE    REPLICAS   LAST RUN   AGE   LABELS
      nightly   0 3 * * *   1                     <age>    app=x
  - run: get $NS -o name
    out: crontab.tabs.$NS.example.com/nightly
  - run: get ct-$NS nightly -o yaml
    out: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata:
        creationTimestamp: "<time>"
        generation: 1
        labels:
          app: x
        name: nightly
        namespace: $NS
        resourceVersion: "<rv>"
        uid: <uid>
      spec:
        cronSpec: 0 3 * * *
        image: cron:1
        replicas: 1
  - run: get ct-$NS -o json
    out: |
      {
          "apiVersion": "v1",
          "items": [
              {
                  "apiVersion": "tabs.$NS.example.com/v1",
                  "kind": "CronTab",
                  "metadata": {
                      "creationTimestamp": "<time>",
                      "generation": 1,
                      "labels": {
                          "app": "x"
                      },
                      "name": "nightly",
                      "namespace": "$NS",
                      "resourceVersion": "<rv>",
                      "uid": "<uid>"
                  },
                  "spec": {
                      "cronSpec": "0 3 * * *",
                      "image": "cron:1",
                      "replicas": 1
                  }
              }
          ],
          "kind": "List",
          "metadata": {
              "resourceVersion": ""
          }
      }
  - run: describe ct-$NS nightly
    out: |
      Name:         nightly
      Namespace:    $NS
      Labels:       app=x
      Annotations:  <none>
      API Version:  tabs.$NS.example.com/v1
      Kind:         CronTab
      Metadata:
        Creation Timestamp:  <time>
        Generation:          1
        Resource Version:    <rv>
        UID:                 <uid>
      Spec:
        Cron Spec:  0 3 * * *
        Image:      cron:1
        Replicas:   1
      Events:       <none>
  - run: get ct-$NS -l app=y
    err: No resources found in $NS namespace.
  - run: get ct-$NS absent
    exit: 1
    err: 'Error from server (NotFound): crontabs.tabs.$NS.example.com "absent" not found'
  - run: get --raw /apis/tabs.$NS.example.com/v1/namespaces/$NS/crontabs/absent
    exit: 1
    err: 'Error from server (NotFound): crontabs.tabs.$NS.example.com "absent" not found'
  - run: etcdctl get --prefix /registry/tabs.$NS.example.com/ --keys-only
    out: /registry/tabs.$NS.example.com/crontabs/$NS/nightly
  - run: delete ct-$NS nightly
    out: crontab.tabs.$NS.example.com "nightly" deleted from $NS namespace

- name: explain a custom resource
  files: *tabs
  steps:
  - *define
  - *established
  - run: explain ct-$NS
    eventually: true
    out: |
      GROUP:      tabs.$NS.example.com
      KIND:       CronTab
      VERSION:    v1

      DESCRIPTION:
          A program that runs at certain times.

      FIELDS:
        apiVersion	<string>
          APIVersion defines the versioned schema of this representation of an object.
          Servers should convert recognized schemas to the latest internal value, and
          may reject unrecognized values. More info:
          https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources

        kind	<string>
          Kind is a string value representing the REST resource this object
          represents. Servers may infer this from the endpoint the client submits
          requests to. Cannot be updated. In CamelCase. More info:
          https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds

        metadata	<ObjectMeta>
          Standard object's metadata. More info:
          https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#metadata

        spec	<Object> -required-
          <no description>

        status	<Object>
          <no description>
  - run: explain crontabs.tabs.$NS.example.com.spec
    out: |
      GROUP:      tabs.$NS.example.com
      KIND:       CronTab
      VERSION:    v1

      FIELD: spec <Object>


      DESCRIPTION:
          <empty>
      FIELDS:
        concurrency	<string>
        enum: Allow, Forbid
          <no description>

        cronSpec	<string> -required-
          When to run.

        env	<map[string]string>
          <no description>

        image	<string>
          <no description>

        replicas	<integer>
          <no description>
  - run: explain ct-$NS.spec.cronSpec
    out: |
      GROUP:      tabs.$NS.example.com
      KIND:       CronTab
      VERSION:    v1

      FIELD: cronSpec <string>


      DESCRIPTION:
          When to run.
  - run: explain ct-$NS --recursive
    out: |
      ...
        kind	<string>
        metadata	<ObjectMeta>
          annotations	<map[string]string>
      ...
          uid	<string>
        spec	<Object> -required-
          concurrency	<string>
          enum: Allow, Forbid
          cronSpec	<string> -required-
          env	<map[string]string>
          image	<string>
          replicas	<integer>
        status	<Object>
          labelSelector	<string>
          lastRun	<string>
          replicas	<integer>

- name: updating custom objects
  files: *tabs
  steps:
  - *define
  - *established
  - run: apply -f tab.yaml
    out: crontab.tabs.$NS.example.com/nightly created
  - run: apply -f tab.yaml
    out: crontab.tabs.$NS.example.com/nightly unchanged
  - run: patch ct-$NS nightly --type=merge -p '{"spec":{"image":"cron:2","env":{"a":"b","c":"d"}}}'
    out: crontab.tabs.$NS.example.com/nightly patched
  - run: patch ct-$NS nightly --type=merge -p '{"spec":{"image":"cron:2"}}'
    out: crontab.tabs.$NS.example.com/nightly patched (no change)
  - run: patch ct-$NS nightly --type=json -p '[{"op":"remove","path":"/spec/env/a"}]'
    out: crontab.tabs.$NS.example.com/nightly patched
  - run: patch ct-$NS nightly -p '{"spec":{"replicas":2}}'
    exit: 1
    err: 'error: application/strategic-merge-patch+json is not supported by tabs.$NS.example.com/v1, Kind=CronTab: the body of the request was in an unknown format - accepted media types include: application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml'
  - run: edit ct-$NS nightly
    env: {KUBE_EDITOR: "sed -i -e s/cron:2/cron:3/"}
    out: crontab.tabs.$NS.example.com/nightly edited
  - run: edit ct-$NS nightly
    env: {KUBE_EDITOR: "sed -i -e 's/replicas: 1/replicas: 99/'"}
    exit: 1
    err: |
      error: crontabs.tabs.$NS.example.com "nightly" is invalid
      A copy of your changes has been stored to "<any>"
      error: Edit cancelled, no valid changes were saved.
  - run: label ct-$NS nightly tier=back
    out: crontab.tabs.$NS.example.com/nightly labeled
  - run: annotate ct-$NS nightly note=yes
    out: crontab.tabs.$NS.example.com/nightly annotated
  - run: get ct-$NS nightly -o jsonpath='{.spec} {.metadata.generation} {.metadata.labels}'
    out: '{"cronSpec":"0 3 * * *","env":{"c":"d"},"image":"cron:3","replicas":1} 4 {"app":"x","tier":"back"}'
  - run: apply -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: nightly}
      spec: {cronSpec: "0 5 * * *"}
    out: crontab.tabs.$NS.example.com/nightly configured
  - run: get ct-$NS nightly -o jsonpath='{.spec} {.metadata.generation} {.metadata.labels}'
    out: '{"cronSpec":"0 5 * * *","env":{"c":"d"},"image":"cron:3","replicas":1} 5'
  - run: replace -f tab.yaml
    out: crontab.tabs.$NS.example.com/nightly replaced
  - run: get ct-$NS nightly -o jsonpath='{.spec} {.metadata.generation} {.metadata.labels}'
    out: '{"cronSpec":"0 3 * * *","image":"cron:1","replicas":1} 6 {"app":"x"}'
  - run: diff -f tab.yaml
    out: ''

- name: status and scale subresources
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: nightly}
      spec: {cronSpec: "0 3 * * *"}
      status: {replicas: 7}
    out: crontab.tabs.$NS.example.com/nightly created
  - run: get ct-$NS nightly -o jsonpath='{.status}'
    out: ''
  - run: patch ct-$NS nightly --subresource=status --type=merge -p '{"spec":{"image":"cron:9"},"status":{"replicas":1,"labelSelector":"app=x","bogus":1}}'
    out: crontab.tabs.$NS.example.com/nightly patched
    err: 'Warning: unknown field "status.bogus"'
  - run: patch ct-$NS nightly --subresource=status --type=merge -p '{"status":{"replicas":"many"}}'
    exit: 1
    err: |
      The CronTab "nightly" is invalid:
      * status.replicas: Invalid value: "string": replicas in body must be of type integer: "string"
      * .status.replicas: Invalid value: 0: .status.replicas accessor error: many is of the type string, expected int64
  - run: get ct-$NS nightly -o jsonpath='{.spec.image} {.status} {.metadata.generation}'
    out: cron:1 {"labelSelector":"app=x","replicas":1} 1
  - run: get ct-$NS nightly --subresource=status
    out: |
      NAME      SCHEDULE    REPLICAS   LAST RUN   AGE
      nightly   0 3 * * *   1                     <age>
  - run: scale ct-$NS nightly --replicas=3
    out: crontab.tabs.$NS.example.com/nightly scaled
  - run: get ct-$NS nightly --subresource=scale
    out: |
      NAME      DESIRED   AVAILABLE   AGE
      nightly   3         1           <age>
  - run: get ct-$NS nightly --subresource=scale -o jsonpath='{.apiVersion} {.kind} {.spec} {.status}'
    out: autoscaling/v1 Scale {"replicas":3} {"replicas":1,"selector":"app=x"}
  - run: scale ct-$NS/nightly --replicas=4 --current-replicas=1
    exit: 1
    err: 'error: Expected replicas to be 1, was 3'
  - run: scale ct-$NS nightly --replicas=11
    exit: 1
    err: 'The CronTab "nightly" is invalid: spec.replicas: Invalid value: 11: spec.replicas in body should be less than or equal to 10'
  - run: get ct-$NS nightly -o jsonpath='{.spec.replicas} {.metadata.generation}'
    out: '3 2'
  - run: autoscale ct-$NS nightly --max=5
    out: horizontalpodautoscaler.autoscaling/nightly autoscaled

- name: invalid custom objects
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f bad.yaml
    exit: 1
    err: "The CronTab \"bad\" is invalid: spec.cronSpec: Invalid value: \"nightly\": spec.cronSpec in body should match '^(\\d+|\\*)(/\\d+)?(\\s+(\\d+|\\*)(/\\d+)?){4}$'"
  - run: create -f unknown-field.yaml --validate=warn
    out: crontab.tabs.$NS.example.com/sample created
    err: |
      Warning: unknown field "more"
      Warning: unknown field "spec.bogus"
  - run: replace -f unknown-field.yaml
    exit: 1
    err: 'Error from server (BadRequest): error when replacing "unknown-field.yaml": CronTab in version "v1" cannot be handled as a CronTab: strict decoding error: unknown field "more", unknown field "spec.bogus"'
  - run: patch ct-$NS sample --type=merge -p '{"spec":{"replicas":11}}'
    exit: 1
    err: 'The CronTab "sample" is invalid: spec.replicas: Invalid value: 11: spec.replicas in body should be less than or equal to 10'
  - run: patch ct-$NS sample --type=merge -p '{"spec":{"concurrency":"Perhaps"}}'
    exit: 1
    err: 'The CronTab "sample" is invalid: spec.concurrency: Unsupported value: "Perhaps": supported values: "Allow", "Forbid"'
  - run: patch ct-$NS sample --type=json -p '[{"op":"replace","path":"/spec/image","value":["a"]}]'
    exit: 1
    err: 'The CronTab "sample" is invalid: spec.image: Invalid value: "array": spec.image in body must be of type string: "array"'
  - run: get ct-$NS sample -o jsonpath='{.spec} {.more}'
    out: '{"cronSpec":"0 4 * * *","image":"cron:1","replicas":1}'
  - run: apply -f unknown-field.yaml --validate=ignore
    out: crontab.tabs.$NS.example.com/sample configured
    err: 'Warning: resource crontabs/sample is missing the kubectl.kubernetes.io/last-applied-configuration annotation which is required by kubectl apply. kubectl apply should only be used on resources created declaratively by either kubectl create --save-config or kubectl apply. The missing annotation will be patched automatically.'
  - run: patch ct-$NS sample --type=merge -p '{"spec":{"bogus":2}}'
    out: crontab.tabs.$NS.example.com/sample patched (no change)
    err: 'Warning: unknown field "spec.bogus"'
  - run: patch ct-$NS sample --type=merge -p '{"spec":{"cronSpec":null}}'
    exit: 1
    err: 'The CronTab "sample" is invalid: spec.cronSpec: Required value'
  - run: patch ct-$NS sample --type=merge -p '{"spec":7}'
    exit: 1
    err: |
      The CronTab "sample" is invalid:
      * spec: Invalid value: "integer": spec in body must be of type object: "integer"
      * .spec.replicas: Invalid value: 0: .spec.replicas accessor error: 7 is of the type int64, expected map[string]interface{}
  - run: create --raw /apis/tabs.$NS.example.com/v1/namespaces/$NS/crontabs?fieldValidation=Strict -f -
    stdin: '{"apiVersion":"tabs.$NS.example.com/v1","kind":"CronTab","metadata":{"name":"twice","bogus":1},"spec":{"cronSpec":"0 1 * * *","image":"a","image":"b"}}'
    exit: 1
    err: 'Error from server (BadRequest): CronTab in version "v1" cannot be handled as a CronTab: strict decoding error: duplicate field "spec.image", unknown field "metadata.bogus"'
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: Upper_Case}
      spec: {cronSpec: "0 3 * * *"}
    exit: 1
    err: "The CronTab \"Upper_Case\" is invalid: metadata.name: Invalid value: \"Upper_Case\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v2
      kind: CronTab
      metadata: {name: other}
      spec: {cronSpec: "0 3 * * *"}
    exit: 1
    err: |
      error: resource mapping not found for name: "other" namespace: "" from "STDIN": no matches for kind "CronTab" in version "tabs.$NS.example.com/v2"
      ensure CRDs are installed first
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: bare}
    exit: 1
    err: 'The CronTab "bare" is invalid: spec: Required value'

- name: CEL validation rules
  files:
    kind.yaml: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: ranges.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Namespaced
        names: {plural: ranges, kind: Range, shortNames: [ra-$NS]}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  x-kubernetes-validations:
                  - {rule: self.low <= self.high, message: low must not be above high}
                  properties:
                    low: {type: integer}
                    high: {type: integer}
                    unit:
                      type: string
                      x-kubernetes-validations:
                      - {rule: self == oldSelf, message: the unit stays}
  steps:
  - *define
  - run: wait --for=condition=Established crd/ranges.tabs.$NS.example.com
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: Range
      metadata: {name: one}
      spec: {low: 3, high: 5, unit: m}
    out: range.tabs.$NS.example.com/one created
  - run: patch ra-$NS one --type=merge -p '{"spec":{"low":6}}'
    exit: 1
    err: 'The Range "one" is invalid: spec: Invalid value: low must not be above high'
  - run: patch ra-$NS one --type=merge -p '{"spec":{"unit":"km"}}'
    exit: 1
    err: 'The Range "one" is invalid: spec.unit: Invalid value: "km": the unit stays'
  - run: patch crd ranges.tabs.$NS.example.com --type=json -p '[{"op":"add","path":"/spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations/-","value":{"rule":"self.bogus > 1"}}]'
    exit: 1
    err: |
      The CustomResourceDefinition "ranges.tabs.$NS.example.com" is invalid: spec.validation.openAPIV3Schema.properties[spec].x-kubernetes-validations[1].rule: Invalid value: {"Rule":"self.bogus \u003e 1","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: compilation failed: ERROR: <input>:1:5: undefined field 'bogus'
       | self.bogus > 1
       | ....^

- name: two versions of a resource
  files: &versions
    kind.yaml: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: crontabs.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Namespaced
        names: {plural: crontabs, kind: CronTab, shortNames: [ct-$NS]}
        conversion: {strategy: None}
        versions:
        - name: v1beta1
          served: true
          storage: true
          deprecated: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec: {type: object, properties: {time: {type: string}, size: {type: integer}}}
        - name: v1
          served: true
          storage: false
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec: {type: object, properties: {time: {type: string}, count: {type: integer, default: 2}}}
          additionalPrinterColumns: [{name: Count, type: integer, jsonPath: .spec.count}]
        - name: v1alpha1
          served: false
          storage: false
          schema: {openAPIV3Schema: {type: object}}
  steps:
  - *define
  - *established
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1beta1
      kind: CronTab
      metadata: {name: old}
      spec: {time: now, size: 3}
    out: crontab.tabs.$NS.example.com/old created
    err: 'Warning: tabs.$NS.example.com/v1beta1 CronTab is deprecated; use tabs.$NS.example.com/v1 CronTab'
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: new}
      spec: {time: later, count: 5}
    out: crontab.tabs.$NS.example.com/new created
  - run: get crontabs.v1alpha1.tabs.$NS.example.com
    exit: 1
    err: "error: the server doesn't have a resource type \"crontabs\" in group \"v1alpha1.tabs.$NS.example.com\""
  - run: api-resources --api-group=tabs.$NS.example.com
    out: |
      NAME       SHORTNAMES    APIVERSION                     NAMESPACED   KIND
      crontabs   ct-$NS   tabs.$NS.example.com/v1   true         CronTab
  - run: get --raw /apis/tabs.$NS.example.com
    out: /.*"preferredVersion":\{"groupVersion":"tabs.$NS.example.com/v1","version":"v1"\}.*/
  - run: patch crd crontabs.tabs.$NS.example.com --type=json -p '[{"op":"replace","path":"/spec/versions/0/storage","value":false},{"op":"replace","path":"/spec/versions/1/storage","value":true}]'
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com patched
  - run: get crd crontabs.tabs.$NS.example.com -o jsonpath='{.status.storedVersions}'
    eventually: true
    out: '["v1beta1","v1"]'
  - run: patch crd crontabs.tabs.$NS.example.com --type=json -p '[{"op":"remove","path":"/spec/versions/0"}]'
    exit: 1
    err: 'The CustomResourceDefinition "crontabs.tabs.$NS.example.com" is invalid: status.storedVersions[0]: Invalid value: "v1beta1": missing from spec.versions; v1beta1 was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in v1beta1 and removes v1beta1 from status.storedVersions'
  # Writing an object migrates it to the new version. Objects that are not rewritten would become unreadable.
  - run: annotate ct-$NS --all seen=yes
    out: |
      crontab.tabs.$NS.example.com/new annotated
      crontab.tabs.$NS.example.com/old annotated
  - run: etcdctl get /registry/tabs.$NS.example.com/crontabs/$NS/old --print-value-only
    out: /.*"apiVersion":"tabs.$NS.example.com/v1".*"spec":.*"count":2.*/
  - run: patch crd crontabs.tabs.$NS.example.com --subresource=status --type=merge -p '{"status":{"storedVersions":["v1"]}}'
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com patched
  - run: patch crd crontabs.tabs.$NS.example.com --type=json -p '[{"op":"remove","path":"/spec/versions/0"}]'
    out: customresourcedefinition.apiextensions.k8s.io/crontabs.tabs.$NS.example.com patched
  - run: get ct-$NS old -o jsonpath='{.apiVersion} {.spec}'
    out: tabs.$NS.example.com/v1 {"count":2,"time":"now"}

- name: selectable fields
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f tab.yaml
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: other}
      spec: {cronSpec: "0 3 * * *", image: other:1}
  - run: get ct-$NS --field-selector=spec.image=other:1
    out: |
      NAME    SCHEDULE    REPLICAS   LAST RUN   AGE
      other   0 3 * * *   1                     <age>
  - run: get ct-$NS --field-selector=spec.image!=other:1,metadata.namespace=$NS -o name
    out: crontab.tabs.$NS.example.com/nightly
  - run: get ct-$NS --field-selector=spec.replicas=1
    exit: 1
    err: 'Error from server (BadRequest): Unable to find "tabs.$NS.example.com/v1, Resource=crontabs" that match label selector "", field selector "spec.replicas=1": field label not supported: spec.replicas'
  - run: delete ct-$NS --field-selector=spec.image=cron:1
    out: crontab.tabs.$NS.example.com "nightly" deleted from $NS namespace
  - run: get ct-$NS -o name
    out: crontab.tabs.$NS.example.com/other

- name: watching custom objects
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f tab.yaml
  - run: get ct-$NS -w --output-watch-events --field-selector=spec.image=cron:1
    while:
    - run: create -f -
      stdin: |
        apiVersion: tabs.$NS.example.com/v1
        kind: CronTab
        metadata: {name: other}
        spec: {cronSpec: "0 4 * * *"}
    - run: scale ct-$NS nightly --replicas=2
    - run: patch ct-$NS nightly --type=merge -p '{"spec":{"image":"cron:2"}}'
    - run: delete ct-$NS other
    out: |
      EVENT      NAME      SCHEDULE    REPLICAS   LAST RUN   AGE
      ADDED      nightly   0 3 * * *   1                     <age>
      ADDED      other     0 4 * * *   1                     <age>
      MODIFIED   nightly   0 3 * * *   2                     <age>
      DELETED    nightly   0 3 * * *   2                     <age>
      DELETED    other     0 4 * * *   1                     <age>

- name: a cluster-scoped resource with a minimal schema
  files: &planets
    kind.yaml: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: planets.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Cluster
        names: {plural: planets, singular: planet, kind: Planet, listKind: ManyPlanets, shortNames: [pl-$NS]}
        versions:
        - name: v1
          served: true
          storage: true
          schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
  steps:
  - *define
  - run: wait --for=condition=Established crd/planets.tabs.$NS.example.com
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: Planet
      metadata: {name: earth}
      moons: [{name: moon, size: 0.27}]
      status: {inhabited: true}
    out: planet.tabs.$NS.example.com/earth created
  - run: get pl-$NS -A
    out: |
      NAME    AGE
      earth   <age>
  - run: get pl-$NS earth -o jsonpath='{.moons} {.status} {.metadata.namespace}'
    out: '[{"name":"moon","size":0.27}] {"inhabited":true}'
  - run: get --raw /apis/tabs.$NS.example.com/v1/planets
    out: /.*"kind":"ManyPlanets".*/
  - run: delete pl-$NS earth
    out: planet.tabs.$NS.example.com "earth" deleted

- name: name conflicts with another CRD
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f -
    stdin: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: tables.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Namespaced
        names: {plural: tables, kind: CronTab, shortNames: [ct-$NS, tb-$NS]}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
    out: customresourcedefinition.apiextensions.k8s.io/tables.tabs.$NS.example.com created
  - run: get crd tables.tabs.$NS.example.com -o jsonpath='{range .status.conditions[*]}{.type} {.status} {.reason} {.message}{"\n"}{end}{.status.acceptedNames}'
    eventually: true
    out: |
      NamesAccepted False ListKindConflict "CronTabList" is already in use
      Established False NotAccepted not all names are accepted
      {"kind":"","plural":"tables"}
  - run: get tb-$NS
    exit: 1
    err: "error: the server doesn't have a resource type \"tb-$NS\""
  - run: delete crd crontabs.tabs.$NS.example.com
    out: customresourcedefinition.apiextensions.k8s.io "crontabs.tabs.$NS.example.com" deleted
  - run: wait --for=condition=Established crd/tables.tabs.$NS.example.com
    out: customresourcedefinition.apiextensions.k8s.io/tables.tabs.$NS.example.com condition met
  - run: get crd tables.tabs.$NS.example.com -o jsonpath='{range .status.conditions[*]}{.type} {.status} {.reason} {.message}{"\n"}{end}{.status.acceptedNames}'
    out: |
      NamesAccepted True NoConflicts no conflicts found
      Established True InitialNamesAccepted the initial names have been accepted
      {"kind":"CronTab","listKind":"CronTabList","plural":"tables","shortNames":["ct-$NS","tb-$NS"],"singular":"crontab"}
  - run: api-resources --api-group=tabs.$NS.example.com
    out: |
      NAME     SHORTNAMES                APIVERSION                     NAMESPACED   KIND
      tables   ct-$NS,tb-$NS   tabs.$NS.example.com/v1   true         CronTab

- name: invalid CRDs
  steps:
  - run: create -f -
    stdin: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: things.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Namespaced
        names: {plural: things, kind: Thing}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              properties:
                spec: {properties: {a: {type: integer, default: x}, b: {type: array}, c: {type: string, pattern: '('}}}
          additionalPrinterColumns: [{name: A, type: bogus, jsonPath: spec.a}]
          subresources: {scale: {specReplicasPath: .replicas, statusReplicasPath: .replicas}}
    exit: 1
    err: |
      The CustomResourceDefinition "things.tabs.$NS.example.com" is invalid:
      * spec.validation.openAPIV3Schema.properties[spec].properties[b].items: Required value: must be specified
      * spec.validation.openAPIV3Schema.properties[spec].properties[c].pattern: Invalid value: "(": must be a valid regular expression, but isn't: error parsing regexp: unclosed group
      * spec.validation.openAPIV3Schema.properties[spec].type: Required value: must not be empty for specified object fields
      * spec.validation.openAPIV3Schema.type: Required value: must not be empty at the root
      * spec.subresources.scale.specReplicasPath: Invalid value: ".replicas": should be a json path under .spec
      * spec.subresources.scale.statusReplicasPath: Invalid value: ".replicas": should be a json path under .status
      * spec.additionalPrinterColumns[0].type: Invalid value: "bogus": must be one of boolean,date,integer,number,string
      * spec.additionalPrinterColumns[0].JSONPath: Invalid value: "spec.a": must be a simple json path starting with .
  - run: create -f -
    stdin: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: things.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Namespaced
        names: {plural: things, kind: Thing}
        versions:
        - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
        - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
    exit: 1
    err: |
      The CustomResourceDefinition "things.tabs.$NS.example.com" is invalid:
      * spec.versions: Invalid value: <any>: must contain unique version names
      * spec.versions: Invalid value: <any>: must have exactly one version marked as storage version
      ...
  - run: create -f -
    stdin: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: things.$NS.k8s.io}
      spec:
        group: $NS.k8s.io
        scope: Namespaced
        names: {plural: things, kind: Thing}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
    exit: 1
    err: 'The CustomResourceDefinition "things.$NS.k8s.io" is invalid: metadata.annotations[api-approved.kubernetes.io]: Required value: protected groups must have approval annotation "api-approved.kubernetes.io", see https://github.com/kubernetes/enhancements/pull/1111'

- name: a CRD is deleted after its objects
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f tab.yaml
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: held, finalizers: [example.com/hold]}
      spec: {cronSpec: "0 4 * * *"}
  - run: delete crd crontabs.tabs.$NS.example.com --wait=false
    out: customresourcedefinition.apiextensions.k8s.io "crontabs.tabs.$NS.example.com" deleted
  - run: get crd crontabs.tabs.$NS.example.com -o jsonpath='{.metadata.finalizers} {range .status.conditions[?(@.type=="Terminating")]}{.status} {.reason} {.message}{end}'
    eventually: true
    out: '["customresourcecleanup.apiextensions.k8s.io"] True InstanceDeletionInProgress CustomResource deletion is in progress'
  - run: get ct-$NS -o name
    eventually: true
    out: crontab.tabs.$NS.example.com/held
  - run: patch ct-$NS held --type=merge -p '{"metadata":{"finalizers":null}}'
    out: crontab.tabs.$NS.example.com/held patched
  - run: wait --for=delete crd/crontabs.tabs.$NS.example.com
  - run: get crontabs.tabs.$NS.example.com
    exit: 1
    eventually: true
    err: "error: the server doesn't have a resource type \"crontabs\" in group \"tabs.$NS.example.com\""
  - run: get --raw /apis/tabs.$NS.example.com/v1/namespaces/$NS/crontabs
    exit: 1
    eventually: true
    err: 'Error from server (NotFound): the server could not find the requested resource'
  - *define
  - *established
  - run: get ct-$NS
    eventually: true
    err: No resources found in $NS namespace.

- name: a namespace is deleted after its custom objects
  files: *tabs
  steps:
  - *define
  - *established
  - run: create namespace $NS-x
  - run: create -n $NS-x -f tab.yaml
  - run: create -n $NS-x -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: held, finalizers: [example.com/hold]}
      spec: {cronSpec: "0 4 * * *"}
  - run: create -f tab.yaml
  - run: delete namespace $NS-x --wait=false
    out: namespace "$NS-x" deleted
  - run: get ct-$NS -A
    eventually: true
    out: |
      NAMESPACE    NAME      SCHEDULE    REPLICAS   LAST RUN   AGE
      $NS-x   held      0 4 * * *   1                     <age>
      $NS     nightly   0 3 * * *   1                     <age>
  - run: get namespace $NS-x -o jsonpath='{range .status.conditions[?(@.status=="True")]}{.type} {.reason} {.message}{"\n"}{end}'
    eventually: true
    out: |
      NamespaceContentRemaining SomeResourcesRemain Some resources are remaining: crontabs.tabs.$NS.example.com has 1 resource instances
      NamespaceFinalizersRemaining SomeFinalizersRemain Some content in the namespace has finalizers remaining: example.com/hold in 1 resource instances
  - run: patch ct-$NS held -n $NS-x --type=merge -p '{"metadata":{"finalizers":null}}'
    out: crontab.tabs.$NS.example.com/held patched
  - run: wait --for=delete namespace/$NS-x --timeout=50s
  - run: get ct-$NS -A -o name
    out: crontab.tabs.$NS.example.com/nightly

- name: custom objects as owners
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f tab.yaml
  - run: get ct-$NS nightly -o jsonpath='{.metadata.uid}'
    save: UID
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata:
        name: owned
        ownerReferences: [{apiVersion: tabs.$NS.example.com/v1, kind: CronTab, name: nightly, uid: $UID, blockOwnerDeletion: true}]
  - run: delete ct-$NS nightly --cascade=foreground
    out: crontab.tabs.$NS.example.com "nightly" deleted from $NS namespace
  - run: get configmap owned
    exit: 1
    err: 'Error from server (NotFound): configmaps "owned" not found'

- name: fields missing from the storage version
  files: *versions
  steps:
  - *define
  - *established
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1beta1
      kind: CronTab
      metadata: {name: old}
      spec: {time: now, size: 3}
    out: crontab.tabs.$NS.example.com/old created
    err: 'Warning: tabs.$NS.example.com/v1beta1 CronTab is deprecated; use tabs.$NS.example.com/v1 CronTab'
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: new}
      spec: {time: later, count: 5}
    out: crontab.tabs.$NS.example.com/new created
  - run: get ct-$NS
    out: |
      NAME   COUNT
      new
      old
  - run: get crontabs.v1beta1.tabs.$NS.example.com -o jsonpath='{range .items[*]}{.apiVersion} {.metadata.name} {.spec}{"\n"}{end}'
    out: |
      tabs.$NS.example.com/v1beta1 new {"time":"later"}
      tabs.$NS.example.com/v1beta1 old {"size":3,"time":"now"}
    err: 'Warning: tabs.$NS.example.com/v1beta1 CronTab is deprecated; use tabs.$NS.example.com/v1 CronTab'
  - run: get crontabs.v1.tabs.$NS.example.com -o jsonpath='{range .items[*]}{.apiVersion} {.metadata.name} {.spec}{"\n"}{end}'
    out: |
      tabs.$NS.example.com/v1 new {"time":"later"}
      tabs.$NS.example.com/v1 old {"time":"now"}

- name: a kind that does not match the path
  files: *tabs
  steps:
  - *define
  - *established
  - run: create --raw /apis/tabs.$NS.example.com/v1/namespaces/$NS/crontabs -f -
    stdin: '{"apiVersion":"tabs.$NS.example.com/v1","kind":"Other","metadata":{"name":"a"}}'
    exit: 1
    err: 'The Other "a" is invalid: kind: Invalid value: "Other": must be CronTab'

- name: subresources that are not enabled
  files: *planets
  steps:
  - *define
  - run: wait --for=condition=Established crd/planets.tabs.$NS.example.com
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: Planet
      metadata: {name: earth}
  - run: patch pl-$NS earth --subresource=status --type=merge -p '{"status":{"inhabited":false}}'
    exit: 1
    err: 'Error from server (NotFound): planets.tabs.$NS.example.com "earth" not found'
  - run: scale pl-$NS earth --replicas=2
    exit: 1
    err: 'Error from server (NotFound): planets.tabs.$NS.example.com "earth" not found'

- name: invalid names
  steps:
  - run: create -f -
    stdin: |
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: wrong.tabs.$NS.example.com}
      spec:
        group: tabs.$NS.example.com
        scope: Everywhere
        names: {plural: Things, kind: thing_}
        versions: [{name: v1, served: true, storage: true}]
    exit: 1
    err: |
      The CustomResourceDefinition "wrong.tabs.$NS.example.com" is invalid:
      * metadata.name: Invalid value: "wrong.tabs.$NS.example.com": must be spec.names.plural+"."+spec.group
      * spec.scope: Unsupported value: "Everywhere": supported values: "Cluster", "Namespaced"
      * spec.versions[0].schema.openAPIV3Schema: Required value
      * spec.names.plural: Invalid value: "Things": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
      * spec.names.singular: Invalid value: "thing_": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
      * spec.names.kind: Invalid value: "thing_": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
      * spec.names.listKind: Invalid value: "thing_List": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')

- name: no new objects while the CRD is terminating
  files: *tabs
  steps:
  - *define
  - *established
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: CronTab
      metadata: {name: held, finalizers: [example.com/hold]}
      spec: {cronSpec: "0 4 * * *"}
  - run: delete crd crontabs.tabs.$NS.example.com --wait=false
  - run: wait --for=condition=Terminating crd/crontabs.tabs.$NS.example.com
  - run: create -f tab.yaml
    exit: 1
    err: 'Error from server (Forbidden): error when creating "tab.yaml": crontabs.tabs.$NS.example.com "nightly" is forbidden: create not allowed while custom resource definition is terminating'
  - run: patch ct-$NS held --type=merge -p '{"metadata":{"finalizers":null}}'

- name: all objects of a resource with a custom list kind
  files: *planets
  steps:
  - *define
  - run: wait --for=condition=Established crd/planets.tabs.$NS.example.com
  - run: create -f -
    stdin: |
      apiVersion: tabs.$NS.example.com/v1
      kind: Planet
      metadata: {name: earth}
  - run: delete pl-$NS --all
    out: planet.tabs.$NS.example.com "earth" deleted
