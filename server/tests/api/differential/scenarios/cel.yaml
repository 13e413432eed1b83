# CRDs with CEL validation rules, and objects for them. Used by `random_writes.rs`.
variables:
  $CRDS: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
scenarios:
- - method: POST
    path: $CRDS
    body:
      metadata: {name: gates.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {plural: gates, kind: Gate}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]

# This object predates the rules that it violates.
- - {method: POST, path: "/apis/example.com/v1/namespaces/default/gates?fieldManager=a", body: {apiVersion: example.com/v1, kind: Gate, metadata: {name: old}, spec: {least: 1, most: 2, name: bad, words: [a, bad], ports: [{name: a, port: 9}]}}}
  - method: MERGE_PATCH
    path: $CRDS/gates.example.com
    body:
      spec:
        versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}}
          schema:
            openAPIV3Schema:
              type: object
              x-kubernetes-validations:
              - {rule: "!self.metadata.name.endsWith('7')", reason: FieldValueForbidden}
              - {rule: "self.?status.count.orValue(0) <= self.spec.most", fieldPath: .status.count, message: too many}
              properties:
                status: {type: object, properties: {count: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf}]}}}
                spec:
                  type: object
                  x-kubernetes-validations:
                  - {rule: self.least <= self.most, messageExpression: "'%d is more than %d'.format([self.least, self.most])"}
                  - {rule: "!has(self.labels) || 'a' in self.labels", fieldPath: ".labels['a']", reason: FieldValueRequired, message: needed}
                  - {rule: "!has(self.by__dash__zero) || 1 / self.by__dash__zero > 0", messageExpression: "self.name"}
                  properties:
                    least: {type: integer, default: 1}
                    most: {type: integer, default: 2}
                    by-zero: {type: integer}
                    name: &word {type: string, maxLength: 5, x-kubernetes-validations: [{rule: "self != 'bad'"}]}
                    fixed: {type: string, x-kubernetes-validations: [{rule: "oldSelf.orValue('a') == self", optionalOldSelf: true, reason: FieldValueDuplicate}]}
                    either: {x-kubernetes-int-or-string: true, x-kubernetes-validations: [{rule: self > 0}]}
                    wait: {type: string, format: duration, x-kubernetes-validations: [{rule: "self < duration('25h')"}]}
                    words: {type: array, maxItems: 5, items: *word}
                    labels: {type: object, maxProperties: 5, additionalProperties: *word}
                    set: {type: array, x-kubernetes-list-type: set, items: {type: integer}, x-kubernetes-validations: [{rule: self == oldSelf}]}
                    heavy: {type: string, maxLength: 100000, x-kubernetes-validations: [{rule: "lists.range(300).all(a, lists.range(1000).all(b, a + b >= 0))"}]}
                    ports:
                      type: array
                      maxItems: 5
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [name]
                      items:
                        type: object
                        required: [name]
                        properties: {name: {type: string}, port: {type: integer}}
                        x-kubernetes-validations: [{rule: self.port < 9}, {rule: self.port >= oldSelf.port, message: may only grow}]
- - {method: MERGE_PATCH, path: "/apis/example.com/v1/namespaces/default/gates/old?fieldManager=a", body: {spec: {most: 3}}}
  - {method: MERGE_PATCH, path: "/apis/example.com/v1/namespaces/default/gates/old?fieldManager=a", body: {spec: {ports: [{name: b, port: 1}, {name: a, port: 9}]}}}
  - {method: MERGE_PATCH, path: "/apis/example.com/v1/namespaces/default/gates/old?fieldManager=a", body: {spec: {words: [b, bad]}}}
  - {method: MERGE_PATCH, path: "/apis/example.com/v1/namespaces/default/gates/old?fieldManager=a", body: {spec: {heavy: a}}}
