# Objects with every list and map type. Used by `random_writes.rs`. Cases in which kube-apiserver itself returns 500
# are in `../custom_resources.rs` instead.
variables:
  $CRDS: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
scenarios:
- - method: POST
    path: $CRDS
    body:
      metadata: {name: things.example.com}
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
  - method: POST
    path: $CRDS
    body:
      metadata: {name: knots.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {plural: knots, kind: Knot}
        versions:
        - {name: v1, served: true, storage: true, schema: &loose {openAPIV3Schema: {type: object, properties: {map: {type: object, additionalProperties: {type: string}}}}}}
        - {name: v2, served: true, storage: false, schema: *loose}

# A map becomes atomic, and a version is no longer served.
- - {method: APPLY, path: "/apis/example.com/v1/namespaces/default/knots/a?fieldManager=one", body: {apiVersion: example.com/v1, kind: Knot, metadata: {name: a}, map: {a: a}}}
  - {method: APPLY, path: "/apis/example.com/v2/namespaces/default/knots/a?fieldManager=two", body: {apiVersion: example.com/v2, kind: Knot, metadata: {name: a}, map: {b: b}}}
  - method: MERGE_PATCH
    path: $CRDS/knots.example.com
    body:
      spec:
        versions:
        - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {map: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}}}}}
        - {name: v2, served: false, storage: false, schema: *loose}
- - {method: APPLY, path: "/apis/example.com/v1/namespaces/default/knots/a?fieldManager=three", body: {apiVersion: example.com/v1, kind: Knot, metadata: {name: a}, map: {c: c}}}
  - {method: MERGE_PATCH, path: "/apis/example.com/v1/namespaces/default/knots/a?fieldManager=three", body: {metadata: {labels: {a: b}}}}

# Invalid applies.
- - {method: APPLY, path: "/api/v1/namespaces/default/pods/a", body: {apiVersion: v1, kind: Pod}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {kind: Pod}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: apps/v1, kind: Pod}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, metadata: {name: b}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, metadata: {name: a, namespace: b}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, metadata: {name: a, uid: b}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, metadata: {name: a, managedFields: [{}]}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, spec: {nope: 1}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, spec: {priority: high}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, spec: {containers: {a: b}}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a?fieldManager=a", body: {apiVersion: v1, kind: Pod, spec: {containers: [{name: a, image: 1}, {name: a, tty: a}, null]}}}
  - {method: APPLY, path: "/api/v1/namespaces/default/pods/a/status?fieldManager=a", body: {apiVersion: v1, kind: Pod, metadata: {name: a}}}

# More than ten updaters. Their names sort in timestamp order.
- - {method: POST, path: "/api/v1/namespaces/default/configmaps?fieldManager=b", body: {metadata: {name: many}, data: {b: b}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=c", body: {data: {c: c}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=d", body: {data: {d: d}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=e", body: {data: {e: e}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=f", body: {data: {f: f}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=g", body: {data: {g: g}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=h", body: {data: {h: h}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=i", body: {data: {i: i}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=j", body: {data: {j: j}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=k", body: {data: {k: k}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=l", body: {data: {l: l}}}
  - {method: MERGE_PATCH, path: "/api/v1/namespaces/default/configmaps/many?fieldManager=m", body: {data: {m: m}}}

# An apply leaves null in an untyped field. Readers do not see it, so the next write does not remove it.
- - {method: APPLY, path: "/apis/example.com/v1/namespaces/default/things/null?fieldManager=a", body: &null {apiVersion: example.com/v1, kind: Thing, metadata: {name: "null"}, spec: {any: null, maybe: null}}}
  - {method: APPLY, path: "/apis/example.com/v1/namespaces/default/things/null?fieldManager=a", body: *null}
  - {method: PUT, path: "/apis/example.com/v1/namespaces/default/things/null?fieldManager=b", body: {apiVersion: example.com/v1, kind: Thing, metadata: {name: "null"}, spec: {size: 1}}}
