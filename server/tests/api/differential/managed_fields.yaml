# Objects with every list and map type. Used by `random_writes.rs`. Cases in which kube-apiserver itself returns 500
# are in `../custom_resources.rs` instead.

stories:
- - - POST
    - $DEFINITIONS
    - metadata: {name: things.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {plural: things, kind: Thing}
        versions:
        - name: v1
          served: true
          storage: true
          subresources: &parts {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                status: &status {type: object, properties: {size: {type: integer}, note: {type: string}}}
                spec:
                  type: object
                  properties:
                    differs: {type: object, additionalProperties: {type: string}}
                    <<: &shared
                      size: {type: integer}
                      mode: {type: string, default: a}
                      maybe: {type: string, nullable: true}
                      either: {x-kubernetes-int-or-string: true}
                      list: {type: array, items: {type: string}}
                      set: {type: array, x-kubernetes-list-type: set, items: {type: integer}}
                      whole: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}
                      map: {type: object, additionalProperties: {type: object, properties: {a: {type: string}, b: {type: string}}}}
                      any: {x-kubernetes-preserve-unknown-fields: true}
                      inner: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
                      ports:
                        type: array
                        x-kubernetes-list-type: map
                        x-kubernetes-list-map-keys: [protocol, port]
                        items:
                          type: object
                          required: [port]
                          properties:
                            port: {type: integer}
                            protocol: {type: string, default: TCP}
                            more: {type: object, properties: {a: {type: string}, b: {type: string}}}
        - name: v2
          served: true
          storage: false
          subresources: *parts
          schema:
            openAPIV3Schema:
              type: object
              properties:
                status: *status
                spec: {type: object, properties: {<<: *shared, differs: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}}}
  - - POST
    - $DEFINITIONS
    - metadata: {name: knots.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {plural: knots, kind: Knot}
        versions:
        - {name: v1, served: true, storage: true, schema: &loose {openAPIV3Schema: {type: object, properties: {map: {type: object, additionalProperties: {type: string}}}}}}
        - {name: v2, served: true, storage: false, schema: *loose}

# A map becomes atomic, and a version is no longer served.
- - [APPLY, "/apis/example.com/v1/namespaces/default/knots/a?fieldManager=one", {apiVersion: example.com/v1, kind: Knot, metadata: {name: a}, map: {a: a}}]
  - [APPLY, "/apis/example.com/v2/namespaces/default/knots/a?fieldManager=two", {apiVersion: example.com/v2, kind: Knot, metadata: {name: a}, map: {b: b}}]
  - - MERGE
    - $DEFINITIONS/knots.example.com
    - spec:
        versions:
        - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {map: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}}}}}
        - {name: v2, served: false, storage: false, schema: *loose}
- - [APPLY, "/apis/example.com/v1/namespaces/default/knots/a?fieldManager=three", {apiVersion: example.com/v1, kind: Knot, metadata: {name: a}, map: {c: c}}]
  - [MERGE, "/apis/example.com/v1/namespaces/default/knots/a?fieldManager=three", {metadata: {labels: {a: b}}}]

# Invalid applies.
- - [APPLY, "/api/v1/namespaces/default/pods/a", {apiVersion: v1, kind: Pod}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {kind: Pod}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: apps/v1, kind: Pod}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, metadata: {name: b}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, metadata: {name: a, namespace: b}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, metadata: {name: a, uid: b}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, metadata: {name: a, managedFields: [{}]}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, spec: {nope: 1}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, spec: {priority: high}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, spec: {containers: {a: b}}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a?fieldManager=a", {apiVersion: v1, kind: Pod, spec: {containers: [{name: a, image: 1}, {name: a, tty: a}, null]}}]
  - [APPLY, "/api/v1/namespaces/default/pods/a/status?fieldManager=a", {apiVersion: v1, kind: Pod, metadata: {name: a}}]

# More than ten updaters. Their names sort in timestamp order.
- - [POST, "/api/v1/namespaces/default/configmaps?fieldManager=b", {metadata: {name: many}, data: {b: b}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=c", {data: {c: c}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=d", {data: {d: d}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=e", {data: {e: e}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=f", {data: {f: f}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=g", {data: {g: g}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=h", {data: {h: h}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=i", {data: {i: i}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=j", {data: {j: j}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=k", {data: {k: k}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=l", {data: {l: l}}]
  - [MERGE, "/api/v1/namespaces/default/configmaps/many?fieldManager=m", {data: {m: m}}]

# An apply leaves null in an untyped field. Readers do not see it, so the next write does not remove it.
- - [APPLY, "/apis/example.com/v1/namespaces/default/things/null?fieldManager=a", &null {apiVersion: example.com/v1, kind: Thing, metadata: {name: "null"}, spec: {any: null, maybe: null}}]
  - [APPLY, "/apis/example.com/v1/namespaces/default/things/null?fieldManager=a", *null]
  - [PUT, "/apis/example.com/v1/namespaces/default/things/null?fieldManager=b", {apiVersion: example.com/v1, kind: Thing, metadata: {name: "null"}, spec: {size: 1}}]

subjects:
- plural: configmaps
  object:
    apiVersion: v1
    kind: ConfigMap
    metadata: &metadata
      labels?: &texts {a?: &text {one: [a, b]}, b?: *text}
      annotations?: *texts
      finalizers?: {some: [example.com/a, example.com/b, example.com/c]}
    data?: {one: [*texts, *texts, null]}

- plural: deployments
  parts: {one: ["", "", "", "", /status, /scale]}
  object:
    apiVersion: apps/v1
    kind: Deployment
    metadata: *metadata
    spec:
      replicas?: &number {one: [1, 2, 3]}
      paused?: {one: [true, false]}
      strategy?: {rollingUpdate?: {maxSurge?: {one: [1, 50%]}}}
      selector: {matchLabels: {app: a}}
      template:
        metadata: {labels: {app: a, b?: *text}}
        spec:
          nodeSelector?: *texts
          tolerations?: {some: [{key: a, operator: Exists}, {key: b, value: b}]}
          volumes?: {some: [{name: a, emptyDir: {medium?: Memory}}, {name: b, configMap: {name: *text}}]}
          containers:
            some:
            - name: a
              image: *text
              args?: {some: [a, b]}
              env?: {some: [{name: A, value?: *text}, {name: B, value?: *text}, {name: {one: [C, C, C, A]}, value: c}]}
              resources?: {limits?: {cpu?: {one: [1, 1000m, "2"]}, memory?: 1Gi}}
            - {name: b, image: b, ports?: {some: [{containerPort: 80, protocol?: TCP, name?: *text}, {containerPort: 443}, {containerPort: 80, protocol: UDP}]}}
            - {name: c, image: c, securityContext?: {runAsUser?: *number}}
    status?:
      replicas?: *number
      conditions?: &conditions {some: [{type: A, status: "True", reason?: *text}, {type: B, status: "False", lastTransitionTime?: "2026-01-02T03:04:05Z"}]}

- plural: pods
  parts: {one: ["", /status]}
  object:
    apiVersion: v1
    kind: Pod
    metadata: {labels?: *texts}
    spec:
      automountServiceAccountToken: false
      serviceAccountName: default
      containers: [{name: a, image: *text}]
    status?: {phase?: Running, message?: *text, conditions?: *conditions}

- plural: services
  object:
    apiVersion: v1
    kind: Service
    metadata: {labels?: *texts}
    spec:
      clusterIP: None
      selector: {a: *text, b?: b}
      ports: {some: [{name: a, port: 80, targetPort?: {one: [8080, web]}}, {name: b, port: 53, protocol: UDP}, {name: c, port: 53}]}

- plural: horizontalpodautoscalers
  parts: {one: ["", "", "", /status]}
  object:
    one:
    - apiVersion: autoscaling/v1
      kind: HorizontalPodAutoscaler
      metadata: {labels?: *texts}
      spec: {scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: *text}, minReplicas?: *number, maxReplicas: 5, targetCPUUtilizationPercentage?: *number}
      status?: {desiredReplicas?: *number}
    - apiVersion: autoscaling/v2
      kind: HorizontalPodAutoscaler
      metadata: {labels?: *texts}
      spec:
        scaleTargetRef: *target
        minReplicas?: *number
        maxReplicas: {one: [5, 6]}
        metrics?: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: *number}}}]
      status?: {desiredReplicas?: *number}

- plural: things
  parts: {one: ["", "", "", /status]}
  object: &thing
    apiVersion: example.com/v1
    kind: Thing
    metadata: *metadata
    status?: {size?: *number, note?: *text}
    spec:
      differs?: *texts
      <<: &fields
        size?: *number
        mode?: *text
        maybe?: {one: [a, null]}
        either?: {one: [a, 1]}
        list?: {some: [a, b]}
        set?: {one: [[], {some: [1, 2, 3, 10]}, {some: [1, 2, 3, 10]}]}
        whole?: *texts
        map?: {a?: *texts, b?: *texts}
        any?: {one: [1, [a], {a?: {one: [a, null, *texts]}, b?: *texts}]}
        inner?: {apiVersion: v1, kind: A, metadata?: {labels: {a: *text}}, data?: *texts}
        ports?: {some: [{port: 80, protocol?: TCP, more?: *texts}, {port: 443}, {port: 80, protocol: UDP}, {port: 1}]}

- plural: things
  parts: {one: ["", "", "", /status]}
  object:
    one:
    - *thing
    - {apiVersion: example.com/v2, kind: Thing, metadata: {labels?: *texts}, status?: {size?: *number}, spec: {<<: *fields, differs?: *texts}}
