# An object and its patches. The objects of the differential tests are seeds too.
- object: &object
    apiVersion: v1
    kind: PodTemplate
    metadata: {name: a, labels: {a: b}, finalizers: [example.com/a]}
    template: {spec: {containers: [{name: a, image: a, ports: [{containerPort: 1}]}, {name: b, image: b}], volumes: [{name: a, emptyDir: {}}]}}
  patches:
    - format: json-patch+json
      patch:
        - {op: test, path: /metadata/labels/a, value: b}
        - {op: add, path: /template/spec/containers/-, value: {name: c, image: c}}
        - {op: copy, from: /metadata/labels, path: /metadata/annotations}
        - {op: move, from: /metadata/labels/a, path: /metadata/labels/b~1c}
        - {op: replace, path: /template/spec/containers/0/image, value: c}
        - {op: remove, path: /template/spec/containers/1}
- object: *object
  patches:
    - format: strategic-merge-patch+json
      patch:
        metadata: {labels: {$patch: replace, c: d}, $deleteFromPrimitiveList/finalizers: [example.com/a]}
        template:
          spec:
            $setElementOrder/containers: [{name: c}, {name: a}]
            containers: [{name: b, $patch: delete}, {name: c, image: c}]
            volumes: [{name: a, $retainKeys: [name, secret], secret: {secretName: a}}]
- object: *object
  patches:
    - format: merge-patch+json
      patch: {metadata: {labels: null, managedFields: [{manager: a, operation: Apply, apiVersion: v1, fieldsType: FieldsV1, fieldsV1: {"f:template": {"f:spec": {"f:containers": {'k:{"name":"a"}': {".": {}, "f:image": {}}}}}}}]}}
    - {format: apply-patch+yaml, query: {fieldManager: kubectl, force: true}, patch: *object}
    - {format: apply-patch+yaml, query: {fieldManager: a}, patch: {apiVersion: v1, kind: PodTemplate, metadata: {name: a}}}
