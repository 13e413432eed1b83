# `kubectl patch`, `label` and `annotate`.

- name: a strategic merge patch merges lists by their keys
  steps:
  - run: create deployment web --image=nginx:1.26
  - run: patch deployment web -p '{"spec":{"template":{"spec":{"containers":[{"name":"side","image":"busybox"}]}}}}'
    out: deployment.apps/web patched
  - run: get deployment web -o jsonpath='{range .spec.template.spec.containers[*]}{.name}={.image} {end}'
    out: 'side=busybox nginx=nginx:1.26'
  - run: patch deployment web -p '{"spec":{"template":{"spec":{"containers":[{"name":"nginx","image":"nginx:1.27"}]}}}}'
    out: deployment.apps/web patched
  - run: patch deployment web -p '{"spec":{"template":{"spec":{"containers":[{"name":"side","$patch":"delete"}]}}}}'
    out: deployment.apps/web patched
  - run: get deployment web -o jsonpath='{range .spec.template.spec.containers[*]}{.name}={.image} {end}'
    out: nginx=nginx:1.27
  - run: patch deployment web -p '{"spec":{"template":{"spec":{"containers":[{"name":"nginx","image":"nginx:1.27"}]}}}}'
    out: deployment.apps/web patched (no change)

- name: a strategic patch with setElementOrder and retainKeys
  steps:
  - run: create deployment web --image=nginx --image=busybox
  - run: patch deployment web -p '{"spec":{"template":{"spec":{"$setElementOrder/containers":[{"name":"busybox"},{"name":"nginx"}],"containers":[{"name":"nginx","image":"nginx:1"}]}}}}'
    out: deployment.apps/web patched
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[*].name}'
    out: busybox nginx
  - run: patch deployment web -p '{"spec":{"strategy":{"$retainKeys":["type"],"type":"Recreate"}}}'
    out: deployment.apps/web patched
  - run: get deployment web -o jsonpath='{.spec.strategy}'
    out: '{"type":"Recreate"}'
  - run: patch deployment web -p '{"spec":{"template":{"spec":{"containers":[{"image":"nameless"}]}}}}'
    exit: 1
    err: '/Error from server: map: map\[image:nameless\] does not contain declared merge key: name|Error from server \(BadRequest\): .*does not contain declared merge key: name/'

- name: primitive lists in a strategic patch
  steps:
  - run: create -f -
    stdin: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one, finalizers: [example.com/a, example.com/b]}
  - run: patch configmap one -p '{"metadata":{"$deleteFromPrimitiveList/finalizers":["example.com/a"]}}'
    out: configmap/one patched
  - run: get configmap one -o jsonpath='{.metadata.finalizers}'
    out: '["example.com/b"]'
  - run: patch configmap one -p '{"metadata":{"finalizers":["example.com/c"]}}'
    out: configmap/one patched
  - run: get configmap one -o jsonpath='{.metadata.finalizers}'
    out: '["example.com/c","example.com/b"]'
  - run: patch configmap one -p '{"metadata":{"finalizers":null}}'
    out: configmap/one patched

- name: a merge patch replaces lists
  steps:
  - run: create deployment web --image=nginx:1.26
  - run: patch deployment web --type=merge -p '{"spec":{"template":{"spec":{"containers":[{"name":"side","image":"busybox"}]}}}}'
    out: deployment.apps/web patched
  - run: get deployment web -o jsonpath='{.spec.template.spec.containers[*].name}'
    out: side
  - run: patch deployment web --type=merge -p '{"spec":{"replicas":null}}'
    out: deployment.apps/web patched (no change)
  - run: patch deployment web --type=merge -p '{"metadata":{"labels":{"app":null,"tier":"front"}}}'
    out: deployment.apps/web patched
  - run: get deployment web -o jsonpath='{.metadata.labels}'
    out: '{"tier":"front"}'

- name: a JSON patch
  steps:
  - run: create configmap one --from-literal=a=1 --from-literal=b=2
  - run: patch configmap one --type=json -p '[{"op":"test","path":"/data/a","value":"1"},{"op":"replace","path":"/data/a","value":"9"},{"op":"add","path":"/data/c","value":"3"},{"op":"remove","path":"/data/b"}]'
    out: configmap/one patched
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"a":"9","c":"3"}'
  - run: patch configmap one --type=json -p '[{"op":"move","from":"/data/a","path":"/data/d"},{"op":"copy","from":"/data/d","path":"/data/e"}]'
    out: configmap/one patched
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"c":"3","d":"9","e":"9"}'

- name: JSON patches that do not apply
  steps:
  - run: create configmap one --from-literal=a=1
  - run: patch configmap one --type=json -p '[{"op":"test","path":"/data/a","value":"2"}]'
    exit: 1
    err: 'The request is invalid: the server rejected our request due to an error in our request'
  - run: patch configmap one --type=json -p '[{"op":"remove","path":"/data/absent"}]'
    exit: 1
    err: 'The request is invalid: the server rejected our request due to an error in our request'
  - run: patch configmap one --type=json -p '[{"op":"add","path":"/data/x/y","value":"2"}]'
    exit: 1
    err: 'The request is invalid: the server rejected our request due to an error in our request'
  - run: patch configmap one --type=json -p '{"data":{}}'
    exit: 1
    err: '/Error from server \(BadRequest\): json: cannot unmarshal object into Go value of type jsonpatch.Patch|.*/'
  - run: patch configmap one -p 'no object'
    exit: 1
    err: 'Error from server (BadRequest): json: cannot unmarshal string into Go value of type map[string]interface {}'
  - run: patch configmap one
    exit: 1
    err: 'error: must specify --patch or --patch-file containing the contents of the patch'

- name: a patch with a value of the wrong type
  steps:
  - run: run one --image=nginx
  - run: patch pod one -p '{"metadata":{"labels":"x"}}'
    exit: 1
    err: 'The request is invalid: patch: Invalid value: "map[metadata:map[labels:x]]": cannot restore map from string'

- name: a patch from a file, and of a local file
  files:
    patch.yaml: |
      data:
        b: "2"
    one.yaml: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: one}
      data: {a: "1"}
  steps:
  - run: create -f one.yaml
  - run: patch configmap one --patch-file=patch.yaml
    out: configmap/one patched
  - run: get configmap one -o jsonpath='{.data}'
    out: '{"a":"1","b":"2"}'
  - run: patch -f one.yaml --local -p '{"data":{"c":"3"}}' -o jsonpath='{.data}'
    out: '{"a":"1","c":"3"}'

- name: patches of subresources
  steps:
  - run: create deployment web --image=nginx --replicas=2
  - run: patch deployment web --subresource=status --type=merge -p '{"spec":{"replicas":9},"status":{"replicas":2,"readyReplicas":1}}'
    out: deployment.apps/web patched
  - run: get deployment web
    out: |
      NAME   READY   UP-TO-DATE   AVAILABLE   AGE
      web    1/2     0            0           <age>
  - run: patch deployment web --type=merge -p '{"status":{"replicas":7}}'
    out: deployment.apps/web patched (no change)
  - run: patch deployment web --subresource=scale --type=merge -p '{"spec":{"replicas":4}}'
    out: scale.autoscaling/web patched
  - run: get deployment web -o jsonpath='{.spec.replicas} {.status.replicas} {.metadata.generation}'
    out: 4 2 2
  - run: patch deployment web --subresource=bogus --type=merge -p '{}'
    exit: 1
    err: '/(error: .*|Error from server \(NotFound\): the server could not find the requested resource)/'

- name: a patch with a resourceVersion
  steps:
  - run: create configmap one
  - run: patch configmap one --type=merge -p '{"metadata":{"resourceVersion":"1"},"data":{"a":"b"}}'
    exit: 1
    err: 'Error from server (Conflict): Operation cannot be fulfilled on configmaps "one": the object has been modified; please apply your changes to the latest version and try again'
  - run: patch configmap absent -p '{}'
    exit: 1
    err: 'Error from server (NotFound): configmaps "absent" not found'

- name: a patch that would make the object invalid
  steps:
  - run: create deployment web --image=nginx
  - run: patch deployment web -p '{"spec":{"replicas":-1}}'
    exit: 1
    err: 'The Deployment "web" is invalid: spec.replicas: Invalid value: -1: must be greater than or equal to 0'
  - run: patch deployment web -p '{"spec":{"replicas":"two"}}'
    exit: 1
    err: '/(Error from server \(BadRequest\)|The request is invalid): .*/'
  - run: patch deployment web -p '{"metadata":{"name":"other"}}'
    exit: 1
    err: 'Error from server (BadRequest): the name of the object (other) does not match the name on the URL (web)'
  - run: patch deployment web -p '{"spec":{"selector":{"matchLabels":{"tier":"x"}}}}'
    exit: 1
    err: |
      The Deployment "web" is invalid: 
      * spec.template.metadata.labels: Invalid value: {"app":"web"}: `selector` does not match template `labels`
      * spec.selector: Invalid value: {"matchLabels":{"app":"web","tier":"x"}}: field is immutable

- name: labels
  steps:
  - run: create configmap one
  - run: label configmap one tier=front
    out: configmap/one labeled
  - run: label configmap one tier=front
    out: configmap/one not labeled
  - run: label configmap one tier=back
    exit: 1
    err: "error: 'tier' already has a value (front), and --overwrite is false"
  - run: label configmap one tier=back --overwrite
    out: configmap/one labeled
  - run: label configmap one --list
    out: tier=back
  - run: label configmap one tier-
    out: configmap/one unlabeled
  - run: label configmap one tier-
    out: |
      label "tier" not found.
      configmap/one not labeled
  - run: label configmap one 'tier=not good'
    exit: 1
    err: "/error: invalid label value: \"tier=not good\": a valid label must be an empty string or consist of alphanumeric characters.*/"
  - run: label configmap one --resource-version=1 a=b
    exit: 1
    err: 'Error from server (Conflict): Operation cannot be fulfilled on configmaps "one": the object has been modified; please apply your changes to the latest version and try again'

- name: labels on several objects
  steps:
  - run: create secret generic one
  - run: create secret generic two
  - run: label secrets --all set=all
    out: |
      secret/one labeled
      secret/two labeled
  - run: label secrets -l set=all part=some --field-selector=metadata.name=two
    out: secret/two labeled
  - run: get secrets -L set,part
    out: |
      NAME   TYPE     DATA   AGE   SET   PART
      one    Opaque   0      <age>    all   
      two    Opaque   0      <age>    all   some

- name: annotations
  steps:
  - run: create configmap one
  - run: annotate configmap one note='written by hand'
    out: configmap/one annotated
  - run: annotate configmap one note=again
    exit: 1
    err: 'error: --overwrite is false but found the following declared annotation(s): ''note'' already has a value (written by hand)'
  - run: annotate configmap one note=again --overwrite
    out: configmap/one annotated
  - run: annotate configmap one --list
    out: note=again
  - run: annotate configmap one note-
    out: configmap/one annotated
  - run: get configmap one -o jsonpath='{.metadata.annotations}'
    out: ''
  - run: annotate configmap absent a=b
    exit: 1
    err: 'Error from server (NotFound): configmaps "absent" not found'
