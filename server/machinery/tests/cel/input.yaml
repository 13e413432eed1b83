# The input of the recorded expressions, and hand-written expressions that the random generator would not produce.
schema:
  type: object
  properties:
    count: {type: integer}
    missing: {type: integer}
    share: {type: number}
    flag: {type: boolean}
    text: {type: string}
    namespace: {type: string, maxLength: 20}
    a-b: {type: string, enum: [a, a longer choice]}
    data: {type: string, format: byte, maxLength: 100}
    wait: {type: string, format: duration}
    day: {type: string, format: date}
    time: {type: string, format: date-time}
    either: {x-kubernetes-int-or-string: true}
    numbers: {type: array, items: {type: integer}}
    words: {type: array, maxItems: 10, items: {type: string, maxLength: 30}}
    set: {type: array, maxItems: 5, x-kubernetes-list-type: set, items: {type: string}}
    table: {type: array, maxItems: 3, items: {type: array, maxItems: 4, items: {type: integer}}}
    labels: {type: object, maxProperties: 8, additionalProperties: {type: string, maxLength: 63}}
    sizes: {type: object, additionalProperties: {type: integer}}
    ports:
      type: array
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items: {type: object, required: [name], properties: {name: {type: string, maxLength: 15}, port: {type: integer}}}
    inner: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
self:
  count: 3
  share: 2
  flag: true
  text: " A text of more than ten letters, é "
  namespace: kube-system
  a-b: a
  data: YWJj
  wait: 2 days
  day: "2024-02-29"
  time: "2026-07-01T23:30:00Z"
  either: 50%
  numbers: [3, 1, 2, 1]
  words: [a, some longer words, ""]
  set: [a, b]
  table: [[1, 2], [], [3]]
  labels: {a: b}
  sizes: {a: 1}
  ports: [{name: a, port: 80}, {name: b}]
  inner: {apiVersion: v1, kind: Pod, metadata: {name: one}, other: 1}
expressions:
- self.namespace.contains('a') && self.`count` > 1
- self.`a-b`
- self.nope || self.inner.other
- self.ports == self.ports.reverse() && self.ports + self.ports == self.ports
- self.ports.reverse() == self.ports
- self.set == ['b', 'a'] && self.set + ['b', 'c'] == ['c', 'b', 'a'] && self.set != ['a', 'a']
- self.ports.all(a, self.ports.exists_one(b, a.name == b.name))
- self.ports.filter(a, has(a.port)).all(a, a.name.matches('^[a-z]+$'))
- self.ports.map(a, a.name).join('-')
- self.ports.exists(a, a.port == 80) && self.ports[1].port == 1
- self.ports[0] == self.inner
- self.inner == self.inner && self.ports[0] != self.ports[1] && self.inner != null
- self.labels.all(k, k.matches('a') && self.labels[k].startsWith(k))
- self.labels.a.contains('b')
- "type(self.either) == string ? self.either.endsWith('%') : self.either > 1"
- "(self.flag ? self.inner : self.inner).metadata.name"
- has(self.?inner.metadata.name) && !has(self.?inner.metadata.generateName)
- "!has(self.missing) || self.ports[?5].?port.or(self.?count).orValue(1) == 3"
- lists.range(1000).all(a, lists.range(1000).all(b, a + b >= 0))
- type(self.inner) == type(self.labels)
