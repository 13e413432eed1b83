# Objects as etcd keys: etcdctl and kubectl share one revision sequence.

- name: objects are JSON under /registry
  steps:
  - run: create configmap one --from-literal=a=b
  - run: etcdctl get --prefix /registry/configmaps/$NS/
    out: |
      /registry/configmaps/$NS/one
      /\{"kind":"ConfigMap","apiVersion":"v1","metadata":\{.*"name":"one".*"data":\{"a":"b"\}.*\}/
  - run: etcdctl get --prefix /registry/configmaps/$NS/ --keys-only --limit=1
    out: |
      /registry/configmaps/$NS/one
  - run: delete configmap one
  - run: etcdctl get --prefix /registry/configmaps/$NS/
    out: ''

- name: storage keys of resources
  steps:
  - run: create deployment web --image=nginx
  - run: create service clusterip web --tcp=80
  - run: create role reader --verb=get --resource=pods
  - run: create ingress site --rule=example.com/=web:80
  - run: etcdctl get /registry/deployments/$NS/web --keys-only
    out: |
      /registry/deployments/$NS/web
  - run: etcdctl get /registry/services/specs/$NS/web --keys-only
    out: |
      /registry/services/specs/$NS/web
  - run: etcdctl get /registry/roles/$NS/reader --keys-only
    out: |
      /registry/roles/$NS/reader
  - run: etcdctl get /registry/ingress/$NS/site --keys-only
    out: |
      /registry/ingress/$NS/site
  - run: etcdctl get /registry/namespaces/$NS --keys-only
    out: |
      /registry/namespaces/$NS

- name: the revision is the resourceVersion
  steps:
  - run: create configmap one --from-literal=a=b
  - run: get configmap one -o jsonpath='{.metadata.resourceVersion}'
    save: revision
  - run: etcdctl get /registry/configmaps/$NS/one --write-out=fields
    out: |
      ...
      "ModRevision" : $revision
      ...
  - run: patch configmap one -p '{"data":{"a":"c"}}'
  - run: etcdctl get /registry/configmaps/$NS/one --print-value-only --rev=$revision
    out: /.*"data".."a"."b"...*/
  - run: get --raw /api/v1/namespaces/$NS/configmaps/one?resourceVersion=$revision
    out: /.*"data".."a"."c"...*/

- name: an etcd watch sees kubectl writes
  steps:
  - run: create configmap one
  - run: etcdctl watch --prefix /registry/configmaps/$NS/
    while:
    - run: patch configmap one -p '{"data":{"a":"b"}}'
    - run: delete configmap one
    out: |
      PUT
      /registry/configmaps/$NS/one
      /.*"data":\{"a":"b"\}.*/
      DELETE
      /registry/configmaps/$NS/one

- name: a no-op update creates no revision
  steps:
  - run: create configmap one --from-literal=a=b
  - run: get configmap one -o jsonpath='{.metadata.resourceVersion}'
    save: revision
  - run: patch configmap one -p '{"data":{"a":"b"}}'
    out: configmap/one patched (no change)
  - run: label configmap one a-
    out: |
      label "a" not found.
      configmap/one not labeled
  - run: get configmap one -o jsonpath='{.metadata.resourceVersion}'
    out: $revision

- name: etcdctl cannot write under /registry
  steps:
  - run: create configmap one
  - run: etcdctl del /registry/configmaps/$NS/one
    exit: 1
    err: |
      ...
      /.*permission denied: keys under .registry. belong to the Kubernetes API here.*/
  - run: etcdctl put /registry/configmaps/$NS/two value
    exit: 1
    err: |
      ...
      /.*permission denied: keys under .registry. belong to the Kubernetes API here.*/
  - run: get configmaps -o name
    out: |
      configmap/one
