# The versions of a CRD, and parts of an object.
- versions:
    - &v1
      name: v1
      served: true
      storage: true
      subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}}
      additionalPrinterColumns: [{name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}, {name: Age, type: date, jsonPath: .spec.time}]
      schema: {openAPIV3Schema: &any {type: object, x-kubernetes-preserve-unknown-fields: true}}
  spec: {replicas: 1, time: "2026-01-02T03:04:05Z"}
  applied: {nested: {list: [1]}}
  status: {replicas: 1, selector: a=b, conditions: [{type: Ready, status: "True"}]}
- versions:
    - name: v1
      served: true
      storage: true
      selectableFields: [{jsonPath: .spec.text}]
      schema: &typed
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [text]
              x-kubernetes-validations: [{rule: "self.replicas >= oldSelf.replicas", messageExpression: "'too few for ' + self.text", fieldPath: .replicas, reason: FieldValueInvalid}]
              properties:
                replicas: {type: integer, format: int32, minimum: 0, maximum: 9, multipleOf: 1, default: 1}
                text: {type: string, maxLength: 20, pattern: "^[a-z]{1,9}$", enum: [a, b], nullable: true}
                time: {type: string, format: date-time, not: {format: duration}, oneOf: [{minLength: 1}, {format: cidr}]}
                either: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
                labels: {type: object, maxProperties: 4, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}
                set: {type: array, x-kubernetes-list-type: set, items: {type: number}}
                inner: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
                ports:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items: {type: object, properties: {name: {type: string, default: a}, port: {type: integer}}}
  spec: &spec {text: a, time: "2026-01-02T03:04:05Z", either: 1, labels: {a: b}, set: [1.5], ports: [{port: 1}], inner: {apiVersion: v1, kind: Pod, metadata: {name: a}}}
  applied: {ports: [{name: b, port: 2}], set: [2]}
- versions: [*v1, {name: v2, served: true, storage: false, deprecated: true, schema: *typed}]
  spec: *spec
  applied: {other: 1}
