# Server-side apply and field ownership.

- name: apply creates, changes and removes
  files: &maps
    one.yaml: "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: one}\ndata: {a: first, b: second}"
    two.yaml: "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: one}\ndata: {a: other}"
  steps:
  - &apply
    run: apply --server-side -f one.yaml
    out: configmap/one serverside-applied
  - run: get configmap one -o yaml --show-managed-fields
    out: |
      ...
        managedFields:
        - apiVersion: v1
          fieldsType: FieldsV1
          fieldsV1:
            f:data:
              f:a: {}
              f:b: {}
          manager: kubectl
          operation: Apply
          time: "<time>"
        name: one
      ...
  - run: get configmap one -o jsonpath={.metadata.resourceVersion}
    save: version
  - *apply
  - run: apply --server-side --dry-run=server -f two.yaml
    out: configmap/one serverside-applied (server dry run)
  - run: get configmap one -o jsonpath={.metadata.resourceVersion}
    out: $version
  - run: apply --server-side -f two.yaml -o jsonpath={.data}
    out: '{"a":"other"}'

- name: a conflict, and force
  files: *maps
  steps:
  - *apply
  - run: apply --server-side --field-manager=other -f two.yaml
    exit: 1
    err: |
      error: Apply failed with 1 conflict: conflict with "kubectl": .data.a
      ...
  - run: apply --server-side --field-manager=other --force-conflicts -f two.yaml -o jsonpath='{.data} {..fieldsV1}'
    out: '{"a":"other","b":"second"} {"f:data":{"f:b":{}}} {"f:data":{"f:a":{}}}'

- name: diff
  files: *maps
  steps:
  - *apply
  - run: diff --server-side -f one.yaml
    out: ""
  - run: diff --server-side -f two.yaml
    exit: 1
    out: |
      ...
      -  a: first
      -  b: second
      +  a: other
      ...

- name: from client-side to server-side apply, and back
  files: *maps
  steps:
  - run: apply -f one.yaml
  - run: apply --server-side -f two.yaml
  - run: get configmap one -o jsonpath='{.data} {..managedFields[*].operation}'
    out: '{"a":"other"} Apply Apply'
  - run: apply -f one.yaml -o jsonpath={.data}
    out: '{"a":"first","b":"second"}'

- name: scale takes ownership of replicas
  files:
    web.yaml: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        replicas: 2
        selector: {matchLabels: {app: web}}
        template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: nginx}]}}
  steps:
  - run: apply --server-side -f web.yaml
  - run: scale deployment web --replicas=3
  - run: apply --server-side -f web.yaml
    exit: 1
    err: |
      error: Apply failed with 1 conflict: conflict with "kubectl" with subresource "scale" using apps/v1: .spec.replicas
      ...
