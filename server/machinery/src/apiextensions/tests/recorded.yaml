# --- pruning
- name: unknown fields are left out
  schema: {type: object, properties: {a: {type: integer}, c: {type: object, properties: {d: {type: string}}}, l: {type: array, items: {type: object, properties: {x: {type: integer}}}}}}
  value: {a: 1, b: 2, c: {d: x, e: {f: 1}}, l: [{x: 1, y: 2}, {z: 1}]}
  unknown: ["spec.b", "spec.c.e", "spec.l[0].y", "spec.l[1].z"]
  kept: {"a": 1, "c": {"d": "x"}, "l": [{"x": 1}, {}]}
- name: maps keep their keys
  schema: {type: object, properties: {c: {type: object, additionalProperties: {type: object, properties: {a: {type: integer}}}}}}
  value: {b: 1, c: {x: {a: 1, b: 2}, y: {}}}
  unknown: ["spec.b", "spec.c.x.b"]
  kept: {"c": {"x": {"a": 1}, "y": {}}}
- name: unknown fields are kept where the schema says so, but not below known fields
  schema:
    type: object
    x-kubernetes-preserve-unknown-fields: true
    properties: {known: {type: object, properties: {a: {type: integer}}}, list: {type: array, items: {type: object, properties: {a: {type: object}}}}}
  value: {other: {x: {y: 1}}, known: {a: 1, b: 2}, list: [{a: {b: 1}, c: 1}]}
  unknown: ["spec.known.b", "spec.list[0].a.b", "spec.list[0].c"]
  kept: {"known": {"a": 1}, "list": [{"a": {}}], "other": {"x": {"y": 1}}}
- name: values of any type lose the fields of objects
  schema: {type: object, properties: {c: {type: object, additionalProperties: true}, d: {type: object, properties: {a: {type: integer}}, additionalProperties: true}}}
  value: {c: {a: 1, b: {x: 1}, l: [{y: 2}]}, d: {a: 1, b: 2, c: {z: 1}}}
  unknown: ["spec.c.b.x", "spec.c.l[0].y", "spec.d.c.z"]
  kept: {"c": {"a": 1, "b": {}, "l": [{}]}, "d": {"a": 1, "b": 2, "c": {}}}
- name: a value of another type loses the fields of objects
  schema: {type: object, properties: {a: {type: object, properties: {x: {type: integer}}}, s: {type: string}}}
  value: {a: [{x: 1}], s: {y: 1}}
  unknown: ["spec.a[0].x", "spec.s.y"]
  kept: {"a": [{}], "s": {}}
  errors:
    - "FieldValueTypeInvalid spec.a: Invalid value: \"array\": spec.a in body must be of type object: \"array\""
    - "FieldValueTypeInvalid spec.s: Invalid value: \"object\": spec.s in body must be of type string: \"object\""
- name: faults are sorted by their paths
  schema: {type: object, properties: {a: {type: object, properties: {}}, a-b: {type: object, properties: {}}, l: {type: array, items: {type: object, properties: {}}}}}
  value: {a: {x: 1}, a-b: {x: 1}, l: [{x: 1}, {}, {x: 1}, {}, {}, {}, {}, {}, {}, {}, {x: 1}], z: 1}
  unknown: ["spec.a-b.x", "spec.a.x", "spec.l[0].x", "spec.l[10].x", "spec.l[2].x", "spec.z"]
  kept: {"a": {}, "a-b": {}, "l": [{}, {}, {}, {}, {}, {}, {}, {}, {}, {}, {}]}
- name: objects of Kubernetes keep their type and metadata
  schema:
    type: object
    properties:
      any: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
      some: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object, properties: {a: {type: integer}}}}}
      map: {type: object, additionalProperties: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}}
  value:
    any: {apiVersion: v1, kind: Pod, metadata: {name: a, unknown: 1, labels: {a: b}}, spec: {x: 1}}
    some: {apiVersion: v1, kind: Pod, metadata: {name: a, creationTimestamp: null}, spec: {a: 1, b: 2}, other: 1}
    map: {k: {apiVersion: v1, kind: Pod, metadata: {name: a, unknown: 1}}}
  unknown: ["spec.some.other", "spec.some.spec.b", "spec.any.metadata.unknown", "spec.map[k].metadata.unknown"]
  kept: {"any": {"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": "b"}, "name": "a"}, "spec": {"x": 1}}, "map": {"k": {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}}, "some": {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": {"a": 1}}}
- name: the metadata of an object inside must be well-formed
  schema: {type: object, properties: {any: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}}}
  value: {any: {apiVersion: v1, kind: Pod, metadata: {labels: x}}}
  refused: "spec.any.metadata: Invalid value: {\"labels\":\"x\"}: json: cannot unmarshal string into Go struct field ObjectMeta.labels of type map[string]string"
- name: the type of an object inside must be text
  schema: {type: object, properties: {any: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}}}
  value: {any: {apiVersion: 1, kind: Pod}}
  refused: "spec.any.apiVersion: Invalid value: 1: must be a string"
- name: unknown fields of the metadata come first
  whole: true
  schema: {type: object, properties: {spec: {type: object, properties: {}}}}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a, zone: 1}, spec: {a: 1}, other: 1}
  unknown: ["metadata.zone", "other", "spec.a"]
  kept: {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, "spec": {}}
- name: metadata must be well-formed
  whole: true
  schema: {type: object}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a, labels: [a]}}
  refused: "json: cannot unmarshal array into Go struct field ObjectMeta.labels of type map[string]string"
- name: metadata must be an object
  whole: true
  schema: {type: object}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: [a]}
  refused: "json: cannot unmarshal array into Go value of type v1.ObjectMeta"

# --- nulls and defaults
- name: nulls are left out unless they are allowed or have a default
  schema:
    type: object
    properties: {a: {type: string}, b: {type: string, nullable: true}, c: {type: string, default: C}, d: {type: string, nullable: true, default: D}, e: {type: object, additionalProperties: {type: string}}, f: {type: object, x-kubernetes-preserve-unknown-fields: true}}
  value: {a: null, b: null, c: null, d: null, e: {x: null}, f: {x: null}}
  kept: {"b": null, "c": "C", "d": null, "e": {}, "f": {"x": null}}
- name: nulls in lists stay
  schema: {type: object, properties: {a: {type: array, items: {type: string}}, b: {type: array, items: {type: string, nullable: true}}, c: {type: array, items: {type: string, default: C}}}}
  value: {a: [null], b: [null], c: [null]}
  kept: {"a": [null], "b": [null], "c": ["C"]}
  errors:
    - "FieldValueTypeInvalid spec.a[0]: Invalid value: \"null\": spec.a[0] in body must be of type string: \"null\""
- name: defaults are filled in at all depths
  schema:
    type: object
    properties:
      array: {type: array, items: {type: object, properties: {a: {type: string, default: A}, b: {type: string, default: B}}}}
      object: {type: object, properties: {a: {type: string, default: N}, b: {type: string, default: O}}}
      map: {type: object, additionalProperties: {type: object, properties: {a: {type: string, default: alpha}, b: {type: string, default: beta}}}}
      foo: {type: string, default: bar}
      nothing: {type: object, properties: {a: {type: string, default: A}}}
  value: {array: [{a: "1"}, {b: "2"}], object: {a: "1"}, map: {x: {a: "1"}, y: {b: "2"}}}
  kept: {"array": [{"a": "1", "b": "B"}, {"a": "A", "b": "2"}], "foo": "bar", "map": {"x": {"a": "1", "b": "beta"}, "y": {"a": "alpha", "b": "2"}}, "object": {"a": "1", "b": "O"}}
- name: defaults are filled in inside of defaults
  schema: {type: object, properties: {a: {type: object, default: {b: {}}, properties: {b: {type: object, properties: {c: {type: integer, default: 5}}}, d: {type: integer, default: 6}}}}}
  value: {}
  kept: {"a": {"b": {"c": 5}, "d": 6}}
- name: empty values are no missing ones
  schema: {type: object, properties: {a: {type: string, default: A}, b: {type: integer, default: 1}, c: {type: boolean, default: true}}}
  value: {a: "", b: 0, c: false}
- name: null in a map becomes the default
  schema: {type: object, additionalProperties: {type: string, default: A}}
  value: {a: null}
  kept: {"a": "A"}

# --- types
- name: all values must have their types
  schema:
    type: object
    properties: {a: {type: string}, b: {type: integer}, c: {type: number}, d: {type: boolean}, e: {type: array, items: {type: string}}, f: {type: object, properties: {}}, g: {x-kubernetes-int-or-string: true}, h: {type: object, additionalProperties: {type: string}}}
  value: {a: 1, b: x, c: x, d: 1, e: {}, f: x, g: true, h: [1]}
  errors:
    - "FieldValueTypeInvalid spec.g: Invalid value: \"boolean\": spec.g in body must be of type integer,string: \"boolean\""
    - "FieldValueTypeInvalid spec.h: Invalid value: \"array\": spec.h in body must be of type object: \"array\""
    - "FieldValueTypeInvalid spec.a: Invalid value: \"integer\": spec.a in body must be of type string: \"integer\""
    - "FieldValueTypeInvalid spec.b: Invalid value: \"string\": spec.b in body must be of type integer: \"string\""
    - "FieldValueTypeInvalid spec.c: Invalid value: \"string\": spec.c in body must be of type number: \"string\""
    - "FieldValueTypeInvalid spec.d: Invalid value: \"integer\": spec.d in body must be of type boolean: \"integer\""
    - "FieldValueTypeInvalid spec.e: Invalid value: \"object\": spec.e in body must be of type array: \"object\""
    - "FieldValueTypeInvalid spec.f: Invalid value: \"string\": spec.f in body must be of type object: \"string\""
- name: numbers have their types
  schema: {type: object, properties: {a: {type: integer}, b: {type: integer}, c: {type: integer}, d: {x-kubernetes-int-or-string: true}, e: {type: string}}}
  value: {a: 1.5, b: 3.0000000001, c: 1.0e+30, d: 1.5, e: 1.5}
  errors:
    - "FieldValueTypeInvalid spec.a: Invalid value: \"number\": spec.a in body must be of type integer: \"number\""
    - "FieldValueInvalid <nil>: Invalid value: \"\": Checked value must be of type integer (default format) in spec.a"
    - "FieldValueInvalid <nil>: Invalid value: \"\": Checked value must be of type integer (default format) in spec.b"
    - "FieldValueTypeInvalid spec.c: Invalid value: \"number\": spec.c in body must be of type integer: \"number\""
    - "FieldValueInvalid <nil>: Invalid value: \"\": Checked value must be of type integer (default format) in spec.c"
    - "FieldValueTypeInvalid spec.d: Invalid value: \"number\": spec.d in body must be of type integer,string: \"number\""
    - "FieldValueTypeInvalid spec.e: Invalid value: \"number\": spec.e in body must be of type string: \"number\""
- name: text instead of a number
  schema: {type: object, properties: {replicas: {type: integer}}}
  value: {replicas: "3"}
  errors:
    - "FieldValueTypeInvalid spec.replicas: Invalid value: \"string\": spec.replicas in body must be of type integer: \"string\""
- name: formats of numbers are ranges
  schema: {type: object, properties: {a: {type: integer, format: int32}, b: {type: integer, format: int64}, c: {type: number, format: float}, d: {type: number, format: double}, e: {type: integer, format: other}, f: {type: integer, format: int32}, g: {type: integer, format: int64}}}
  value: {a: 2147483648, b: 2147483648, c: 1.0e+39, d: 1.0e+39, e: 2147483648, f: 2147483647, g: 1.5}
  errors:
    - "FieldValueTypeInvalid spec.g: Invalid value: \"float64\": spec.g in body must be of type int64: \"float64\""
    - "FieldValueInvalid <nil>: Invalid value: \"\": Checked value must be of type integer with format int64 in spec.g"
    - "FieldValueInvalid <nil>: Invalid value: \"\": Checked value must be of type integer with format int32 in spec.a"
    - "FieldValueInvalid <nil>: Invalid value: \"\": Checked value must be of type number with format float in spec.c"
- name: the format takes the place of the type in errors
  schema: {type: object, properties: {a: {type: integer, format: int32}, b: {type: string, format: date}, c: {type: string, format: date}, d: {type: string, format: date}, e: {type: integer, format: int64}, f: {type: string, format: unknown}, g: {type: number, format: double}}}
  value: {a: true, b: 1, c: [1], d: {}, e: x, f: 1, g: {}}
  errors:
    - "FieldValueTypeInvalid spec.d: Invalid value: \"\": spec.d in body must be of type date: \"\""
    - "FieldValueTypeInvalid spec.e: Invalid value: \"string\": spec.e in body must be of type integer: \"string\""
    - "FieldValueTypeInvalid spec.f: Invalid value: \"integer\": spec.f in body must be of type string: \"integer\""
    - "FieldValueTypeInvalid spec.g: Invalid value: \"\": spec.g in body must be of type double: \"\""
    - "FieldValueTypeInvalid spec.a: Invalid value: \"\": spec.a in body must be of type int32: \"\""
    - "FieldValueTypeInvalid spec.b: Invalid value: \"int64\": spec.b in body must be of type date: \"int64\""
- name: null has its own type
  schema: {type: object, properties: {a: {type: array, items: {type: string}}, b: {type: array, items: {type: string, enum: [a], nullable: true}}, c: {type: array, items: {type: integer, format: int32}}}}
  value: {a: [null], b: [null], c: [null]}
  errors:
    - "FieldValueTypeInvalid spec.a[0]: Invalid value: \"null\": spec.a[0] in body must be of type string: \"null\""
    - "FieldValueNotSupported spec.b[0]: Unsupported value: null: supported values: \"a\""
    - "FieldValueTypeInvalid spec.c[0]: Invalid value: \"null\": spec.c[0] in body must be of type integer: \"null\""

# --- values
- name: bounds of numbers
  schema: {type: object, properties: {a: {type: integer, minimum: 1}, b: {type: integer, maximum: 3}, c: {type: integer, minimum: 1, exclusiveMinimum: true}, d: {type: integer, maximum: 3, exclusiveMaximum: true}, e: {type: number, minimum: 0.5}, f: {type: number, maximum: 1000000}, g: {type: number, minimum: 2.5}, h: {type: number, maximum: 0.00001}}}
  value: {a: 0, b: 4, c: 1, d: 3, e: 0.25, f: 1000000.5, g: 1, h: 0.5}
  errors:
    - "FieldValueInvalid spec.h: Invalid value: 0.5: spec.h in body should be less than or equal to 1e-05"
    - "FieldValueInvalid spec.a: Invalid value: 0: spec.a in body should be greater than or equal to 1"
    - "FieldValueInvalid spec.b: Invalid value: 4: spec.b in body should be less than or equal to 3"
    - "FieldValueInvalid spec.c: Invalid value: 1: spec.c in body should be greater than 1"
    - "FieldValueInvalid spec.d: Invalid value: 3: spec.d in body should be less than 3"
    - "FieldValueInvalid spec.e: Invalid value: 0.25: spec.e in body should be greater than or equal to 0.5"
    - "FieldValueInvalid spec.f: Invalid value: 1.0000005e+06: spec.f in body should be less than or equal to 1e+06"
    - "FieldValueInvalid spec.g: Invalid value: 1: spec.g in body should be greater than or equal to 2"
- name: bounds with a fraction for whole numbers
  schema: {type: object, properties: {a: {type: integer, minimum: 0.5}, b: {type: integer, maximum: 3.5}, c: {type: number, maximum: 3.5}, d: {x-kubernetes-int-or-string: true, maximum: 3.5}}}
  value: {a: 0, b: 3, c: 4, d: 3}
  errors:
    - "FieldValueInvalid spec.c: Invalid value: 4: spec.c in body should be less than or equal to 3"
    - "FieldValueInvalid <nil>: Invalid value: \"\": Minimum boundary value must be of type integer (default format) in spec.a"
    - "FieldValueInvalid spec.a: Invalid value: 0: spec.a in body should be greater than or equal to 0.5"
    - "FieldValueInvalid <nil>: Invalid value: \"\": Maximum boundary value must be of type integer (default format) in spec.b"
- name: bounds of large numbers
  schema: {type: object, properties: {a: {type: number, maximum: 1.0e+21}, b: {type: number, maximum: 123456789.5}, c: {type: number, maximum: 1.0e+20}, d: {type: integer, maximum: 2147483647}, e: {type: number, minimum: 0.0001, maximum: 0.5}}}
  value: {a: 1.0e+22, b: 223456789.5, c: 1.0e+22, d: 2147483648, e: 0.00001}
  errors:
    - "FieldValueInvalid spec.a: Invalid value: 1e+22: spec.a in body should be less than or equal to 1e+21"
    - "FieldValueInvalid spec.b: Invalid value: 2.234567895e+08: spec.b in body should be less than or equal to 1.234567895e+08"
    - "FieldValueInvalid spec.c: Invalid value: 1e+22: spec.c in body should be less than or equal to 1e+20"
    - "FieldValueInvalid spec.d: Invalid value: 2147483648: spec.d in body should be less than or equal to 2147483647"
    - "FieldValueInvalid spec.e: Invalid value: 1e-05: spec.e in body should be greater than or equal to 0.0001"
- name: multiples
  schema: {type: object, properties: {a: {type: integer, multipleOf: 3}, b: {type: number, multipleOf: 0.5}, c: {type: number, multipleOf: 0.5}, d: {type: number, multipleOf: 0.1}, e: {type: integer, multipleOf: 0.5}, f: {type: integer, multipleOf: 5}}}
  value: {a: 4, b: 1.25, c: 1, d: 0.3, e: 1, f: 10}
  errors:
    - "FieldValueInvalid spec.a: Invalid value: 4: spec.a in body should be a multiple of 3"
    - "FieldValueInvalid spec.b: Invalid value: 1.25: spec.b in body should be a multiple of 0.5"
    - "FieldValueInvalid spec.c: Invalid value: 0: factor MultipleOf declared for spec.c must be positive: 0"
    - "FieldValueInvalid <nil>: Invalid value: \"\": MultipleOf value must be of type integer (default format) in spec.e"
- name: the length of text counts characters
  schema: {type: object, properties: {a: {type: string, maxLength: 3}, b: {type: string, maxLength: 1}, c: {type: string, minLength: 3}, d: {type: string, maxLength: 3}, e: {type: string, minLength: 3, maxLength: 5, pattern: "^b"}}}
  value: {a: abcd, b: ab, c: äö, d: äöü, e: abcdef}
  errors:
    - "FieldValueTooLong spec.e: Too long: may not be more than 5 bytes"
    - "FieldValueTooLong spec.a: Too long: may not be more than 3 bytes"
    - "FieldValueTooLong spec.b: Too long: may not be more than 1 byte"
    - "FieldValueInvalid spec.c: Invalid value: \"äö\": spec.c in body should be at least 3 chars long"
- name: patterns
  schema: {type: object, properties: {a: {type: string, pattern: '^a\d+$'}, b: {type: string, pattern: "b"}, c: {type: string, pattern: '^[\w-.]+$', minLength: 1}}}
  value: {a: a1b, b: abc, c: ""}
  errors:
    - "FieldValueInvalid spec.a: Invalid value: \"a1b\": spec.a in body should match '^a\\d+$'"
    - "FieldValueInvalid spec.c: Invalid value: \"\": spec.c in body should be at least 1 chars long"
- name: formats of text
  schema: {type: object, properties: {a: {type: string, format: date-time}, b: {type: string, format: ipv4}, c: {type: string, format: unknown}, d: {type: string, format: date-time}, e: {type: string, format: k8s-short-name}}}
  value: {a: yesterday, b: "::1", c: x, d: "2024-01-01T00:00:00Z", e: A}
  errors:
    - "FieldValueTypeInvalid spec.a: Invalid value: \"yesterday\": spec.a in body must be of type date-time: \"yesterday\""
    - "FieldValueTypeInvalid spec.b: Invalid value: \"::1\": spec.b in body must be of type ipv4: \"::1\""
    - "FieldValueTypeInvalid spec.e: Invalid value: \"A\": spec.e in body must be of type k8s-short-name: \"A\""
- name: choices
  schema: {type: object, properties: {a: {type: string, enum: [x, "y"]}, b: {type: integer, enum: [1, 2]}, c: {type: string, enum: [x]}, d: {type: number, enum: [1, 2.5]}, e: {type: object, properties: {z: {type: integer}}, enum: [{z: 1}]}, f: {type: number, enum: [1]}}}
  value: {a: z, b: "3", c: x, d: 3, e: {z: 2}, f: 1.5}
  errors:
    - "FieldValueNotSupported spec.d: Unsupported value: 3: supported values: \"1\", \"2.5\""
    - "FieldValueNotSupported spec.e: Unsupported value: {\"z\":2}: supported values: \"{\\\"z\\\":1}\""
    - "FieldValueNotSupported spec.a: Unsupported value: \"z\": supported values: \"x\", \"y\""
    - "FieldValueTypeInvalid spec.b: Invalid value: \"string\": spec.b in body must be of type integer: \"string\""
    - "FieldValueNotSupported spec.b: Unsupported value: \"3\": supported values: \"1\", \"2\""
- name: counts of items
  schema: {type: object, properties: {a: {type: array, maxItems: 1, items: {type: integer}}, b: {type: array, minItems: 2, items: {type: integer}}, c: {type: array, maxItems: 2, items: {type: integer}}, d: {type: array, uniqueItems: true, items: {type: integer}}}}
  value: {a: [1, 2], b: [1], c: [1, 2, 3], d: [1, 2, 1]}
  errors:
    - "FieldValueTooMany spec.c: Too many: 3: must have at most 2 items"
    - "FieldValueInvalid spec.d: Invalid value: \"\": spec.d in body shouldn't contain duplicates"
    - "FieldValueTooMany spec.a: Too many: 2: must have at most 1 item"
    - "FieldValueInvalid spec.b: Invalid value: 1: spec.b in body should have at least 2 items"
- name: counts of fields
  schema: {type: object, properties: {a: {type: object, maxProperties: 1, additionalProperties: {type: integer}}, b: {type: object, minProperties: 1, additionalProperties: {type: integer}}, c: {type: object, minProperties: 1, properties: {}}}}
  value: {a: {x: 1, y: 2}, b: {}}
  errors:
    - "FieldValueTooMany spec.a: Too many: 2: must have at most 1 item"
    - "FieldValueInvalid spec.b: Invalid value: 0: spec.b in body should have at least 1 properties"
- name: required fields
  schema: {type: object, required: [b, a], properties: {a: {type: string}, b: {type: string}, c: {type: object, required: [d], properties: {d: {type: string}}}, e: {type: object, required: [f], additionalProperties: {type: string}}}}
  value: {c: {}, e: {}}
  errors:
    - "FieldValueRequired spec.c.d: Required value"
    - "FieldValueRequired spec.e.f: Required value"
    - "FieldValueRequired spec.b: Required value"
    - "FieldValueRequired spec.a: Required value"
- name: no other fields
  schema: {type: object, properties: {a: {type: object, additionalProperties: false}}}
  value: {a: {x: 1}}
  errors:
    - "FieldValueInvalid spec.a: Invalid value: \"x\": spec.a.x in body is a forbidden property"
- name: errors in maps and lists
  schema: {type: object, properties: {m: {type: object, additionalProperties: {type: array, items: {type: integer, maximum: 1}}}}}
  value: {m: {a.b/c: [1, 2, x]}}
  errors:
    - "FieldValueInvalid spec.m.a.b/c[1]: Invalid value: 2: spec.m.a.b/c[1] in body should be less than or equal to 1"
    - "FieldValueTypeInvalid spec.m.a.b/c[2]: Invalid value: \"string\": spec.m.a.b/c[2] in body must be of type integer: \"string\""

# --- alternatives
- name: any of several schemas
  schema: {type: object, properties: {a: {type: string}, b: {type: string}, c: {type: integer}}, anyOf: [{required: [a]}, {required: [b]}, {properties: {c: {minimum: 5}}, required: [c]}]}
  value: {c: 1}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate at least one schema (anyOf)"
    - "FieldValueInvalid spec.c: Invalid value: 1: spec.c in body should be greater than or equal to 5"
- name: any of several schemas is enough
  schema: {type: object, properties: {a: {type: string}, b: {type: string}}, anyOf: [{required: [a]}, {required: [b]}]}
  value: {b: x}
- name: one of several schemas, none fits
  schema: {type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]}
  value: {}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate one and only one schema (oneOf). Found none valid"
    - "FieldValueRequired spec.a: Required value"
- name: one of several schemas, two fit
  schema: {type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]}
  value: {a: x, b: x}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate one and only one schema (oneOf). Found 2 valid alternatives"
- name: all of several schemas
  schema: {type: object, properties: {a: {type: string}, b: {type: integer}}, allOf: [{properties: {a: {minLength: 2}}}, {properties: {b: {minimum: 2}}}, {required: [a]}]}
  value: {a: x, b: 1}
  errors:
    - "FieldValueInvalid spec.a: Invalid value: \"x\": spec.a in body should be at least 2 chars long"
    - "FieldValueInvalid spec.b: Invalid value: 1: spec.b in body should be greater than or equal to 2"
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate all the schemas (allOf)"
- name: all of several schemas, none fits
  schema: {type: string, allOf: [{minLength: 2}, {pattern: "^b"}]}
  value: a
  errors:
    - "FieldValueInvalid spec: Invalid value: \"a\": spec in body should be at least 2 chars long"
    - "FieldValueInvalid spec: Invalid value: \"a\": spec in body should match '^b'"
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate all the schemas (allOf). None validated"
- name: not a schema
  schema: {type: object, properties: {a: {type: string}, b: {type: string}}, not: {required: [a, b]}}
  value: {a: x, b: x}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must not validate the schema (not)"
- name: alternatives of numbers and text
  schema: {type: object, properties: {a: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}], pattern: "^[0-9]+%$"}, b: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}, c: {x-kubernetes-int-or-string: true, allOf: [{anyOf: [{type: integer}, {type: string}]}, {minimum: 5}]}}}
  value: {a: x, b: true, c: 1}
  errors:
    - "FieldValueTypeInvalid spec.b: Invalid value: \"boolean\": spec.b in body must be of type integer,string: \"boolean\""
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec.b\" must validate at least one schema (anyOf)"
    - "FieldValueTypeInvalid spec.b: Invalid value: \"boolean\": spec.b in body must be of type integer: \"boolean\""
    - "FieldValueInvalid spec.c: Invalid value: 1: spec.c in body should be greater than or equal to 5"
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec.c\" must validate all the schemas (allOf)"
    - "FieldValueInvalid spec.a: Invalid value: \"x\": spec.a in body should match '^[0-9]+%$'"
- name: the alternative with the most passed checks is shown
  schema: {type: object, properties: {kind: {type: string}, a: {type: object, properties: {x: {type: integer}, y: {type: integer}}}}, oneOf: [{properties: {kind: {enum: [one]}}}, {properties: {kind: {enum: [two]}, a: {required: [z], properties: {x: {minimum: 5}, y: {minimum: 1}}}}}, {properties: {kind: {enum: [three]}}}]}
  value: {kind: four, a: {x: 1, y: 1}}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate one and only one schema (oneOf). Found none valid"
    - "FieldValueInvalid spec.a.x: Invalid value: 1: spec.a.x in body should be greater than or equal to 5"
    - "FieldValueRequired spec.a.z: Required value"
    - "FieldValueNotSupported spec.kind: Unsupported value: \"four\": supported values: \"two\""

# --- lists
- name: sets have no item twice
  schema: {type: object, properties: {a: {type: array, x-kubernetes-list-type: set, items: {type: integer}}, b: {type: array, x-kubernetes-list-type: set, items: {type: object, x-kubernetes-map-type: atomic, properties: {x: {type: integer}, y: {type: integer}}}}, m: {type: object, additionalProperties: {type: array, x-kubernetes-list-type: set, items: {type: string}}}}}
  value: {a: [1, 2, 1, 1, 2, 3], b: [{x: 1, y: 2}, {y: 2, x: 1}, {x: 1}], m: {k: [a, a]}}
  errors:
    - "FieldValueDuplicate spec.a[2]: Duplicate value: 1"
    - "FieldValueDuplicate spec.a[4]: Duplicate value: 2"
    - "FieldValueDuplicate spec.b[1]: Duplicate value: {\"x\":1,\"y\":2}"
    - "FieldValueDuplicate spec.m[k][1]: Duplicate value: \"a\""
- name: maps have no key twice
  schema:
    type: object
    properties:
      one: &one {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a], items: {type: object, properties: {a: {type: string}, b: {type: string}}}}
      two: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a, b], items: {type: object, properties: {a: {type: string}, b: {type: string}, c: {type: string}}}}
      none: *one
  value: {one: [{a: x, b: "1"}, {a: "y"}, {a: x, b: "2"}, {a: x}], two: [{a: x, b: "1"}, {a: x}, {a: x, b: "1", c: z}, {a: x, c: z}], none: [{}, {b: "1"}]}
  errors:
    - "FieldValueDuplicate spec.one[2]: Duplicate value: {\"a\":\"x\"}"
    - "FieldValueDuplicate spec.two[2]: Duplicate value: {\"a\":\"x\",\"b\":\"1\"}"
    - "FieldValueDuplicate spec.two[3]: Duplicate value: {\"a\":\"x\"}"
    - "FieldValueDuplicate spec.none[1]: Duplicate value: {}"
- name: items of a map must be objects
  schema: {type: object, properties: {a: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a], items: {type: object, properties: {a: {type: string}}}}}}
  value: {a: [{a: x}, 5, {a: x}]}
  errors:
    - "FieldValueTypeInvalid spec.a[1]: Invalid value: \"integer\": spec.a[1] in body must be of type object: \"integer\""
    - "FieldValueInvalid spec.a[1]: Invalid value: 5: must be an object for an array of list-type map"
- name: lists in lists
  schema: {type: object, properties: {a: {type: array, items: {type: array, x-kubernetes-list-type: set, items: {type: integer}}}}}
  value: {a: [[1, 1], [1, 2]]}
  errors:
    - "FieldValueDuplicate spec.a[0][1]: Duplicate value: 1"

# --- objects of Kubernetes inside
- name: objects inside need a type
  schema: {type: object, properties: {a: &any {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}, b: *any, c: {type: object, additionalProperties: *any}, d: {type: array, items: *any}}}
  value: {a: {}, b: {apiVersion: a/b/c, kind: A_B}, c: {x: {apiVersion: "", kind: ""}}, d: [{apiVersion: v1, kind: Pod, metadata: {name: a/b, namespace: A, labels: {a b: c}, finalizers: [x]}}]}
  errors:
    - "FieldValueRequired spec.a.apiVersion: Required value"
    - "FieldValueRequired spec.a.kind: Required value"
    - "FieldValueInvalid spec.b.kind: Invalid value: \"A_B\": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
    - "FieldValueInvalid spec.b.apiVersion: Invalid value: \"a/b/c\": unexpected GroupVersion string: a/b/c"
    - "FieldValueInvalid spec.c[x].apiVersion: Invalid value: \"\": must not be empty"
    - "FieldValueInvalid spec.c[x].kind: Invalid value: \"\": must not be empty"
    - "FieldValueInvalid spec.d[0].metadata.name: Invalid value: \"a/b\": may not contain '/'"
    - "FieldValueInvalid spec.d[0].metadata.namespace: Invalid value: \"A\": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"
    - "FieldValueInvalid spec.d[0].metadata.labels: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"

# --- updates
- name: what was wrong before may stay
  schema: &bounds {type: object, properties: {small: {type: integer, maximum: 50}, medium: {type: integer, minimum: 50}, text: {type: string}}}
  value: {small: 500, text: new}
  old: {small: 500, text: old}
- name: what was wrong before may not become wrong in another way
  schema: *bounds
  value: {small: 501, medium: 1}
  old: {small: 500, medium: 1}
  errors:
    - "FieldValueInvalid spec.small: Invalid value: 501: spec.small in body should be less than or equal to 50"
- name: the type that was wrong before may stay
  schema: {type: object, properties: {a: {type: object, required: [b], properties: {b: {type: string}, c: {type: integer}}}, d: {type: string}}}
  value: {a: {c: 1}, d: new}
  old: {a: {c: 1}, d: old}
- name: items with keys are found again
  schema: &keyed {type: object, properties: {l: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name], items: {type: object, properties: {name: {type: string, maxLength: 3}, v: {type: integer, maximum: 5}, w: {type: integer}}}}}}
  value: {l: [{name: b, v: 7, w: 2}, {name: long, v: 1}, {name: a, v: 9}]}
  old: {l: [{name: a, v: 8}, {name: b, v: 7, w: 1}, {name: long, v: 2}]}
  errors:
    - "FieldValueInvalid spec.l[2].v: Invalid value: 9: spec.l[2].v in body should be less than or equal to 5"
- name: the order of items with keys does not matter
  schema: *keyed
  value: {l: [{name: b, v: 7}, {name: a, v: 8}]}
  old: {l: [{name: a, v: 8}, {name: b, v: 7}]}
- name: items without keys are not found again
  schema: &atomic {type: object, properties: {l: {type: array, items: {type: integer, maximum: 5}}}}
  value: {l: [7, 1]}
  old: {l: [7]}
  errors:
    - "FieldValueInvalid spec.l[0]: Invalid value: 7: spec.l[0] in body should be less than or equal to 5"
- name: an unchanged list may be wrong
  schema: *atomic
  value: {l: [7, 8]}
  old: {l: [7, 8]}
- name: unknown fields count as changed
  schema: {type: object, properties: {a: {type: object, x-kubernetes-preserve-unknown-fields: true, required: [b], properties: {b: {type: string}}}}}
  value: {a: {x: 1}}
  old: {a: {x: 1}}
  errors:
    - "FieldValueRequired spec.a.b: Required value"
- name: alternatives are tolerated with the value that has them
  schema: {type: object, properties: {a: {type: object, properties: {b: {type: string}, c: {type: string}}, anyOf: [{required: [b]}, {required: [c]}]}, d: {type: string}}}
  value: {a: {}, d: new}
  old: {a: {}, d: old}
- name: unchanged parts of alternatives are tolerated
  schema: {type: object, properties: {b: {type: string}, c: {type: string}}, allOf: [{properties: {b: {maxLength: 1}}}, {properties: {c: {maxLength: 1}}}]}
  value: {b: xx, c: new}
  old: {b: xx, c: old}
  errors:
    - "FieldValueTooLong spec.b: Too long: may not be more than 1 byte"
    - "FieldValueTooLong spec.c: Too long: may not be more than 1 byte"
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"spec\" must validate all the schemas (allOf). None validated"
- name: lists that had items twice may have them twice
  schema: &sets {type: object, properties: {a: {type: array, x-kubernetes-list-type: set, items: {type: integer}}, b: {type: array, x-kubernetes-list-type: set, items: {type: integer}}}}
  value: {a: [1, 1], b: [2, 2]}
  old: {a: [1, 1]}
- name: lists that had no item twice may not have them twice
  schema: *sets
  value: {a: [1, 1], b: [2, 2]}
  old: {a: [1]}
  errors:
    - "FieldValueDuplicate spec.a[1]: Duplicate value: 1"
    - "FieldValueDuplicate spec.b[1]: Duplicate value: 2"

# --- status
- name: only the status is checked when it is written
  whole: true
  status: true
  schema: &status {type: object, required: [missing], properties: {spec: {type: object, properties: {a: {type: integer}}}, status: {type: object, required: [ready], properties: {ready: {type: boolean}, count: {type: integer, maximum: 5}, list: {type: array, items: {type: object, properties: {x: {type: integer}}}}}, anyOf: [{required: [count]}]}}}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, spec: {a: x}, status: {list: [{x: a}]}}
  old: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, spec: {a: x}, status: {}}
  errors:
    - "FieldValueInvalid status: Invalid value: \"\": \"\" must validate at least one schema (anyOf)"
    - "FieldValueRequired status.count: Required value"
    - "FieldValueTypeInvalid status.list[0].x: Invalid value: \"string\": list[0].x in body must be of type integer: \"string\""
    - "FieldValueRequired status.ready: Required value"
- name: the status may stay wrong
  whole: true
  status: true
  schema: *status
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, status: {count: 7, ready: true}}
  old: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, status: {count: 7}}
- name: the status has a type
  whole: true
  status: true
  schema: *status
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, status: x}
  old: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}}
  errors:
    - "FieldValueTypeInvalid status: Invalid value: \"string\":  in body must be of type object: \"string\""
- name: a status that is a map
  whole: true
  status: true
  schema: {type: object, properties: {status: {type: object, additionalProperties: {type: integer}}}}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, status: {a: x}}
  old: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}}
  errors:
    - "FieldValueTypeInvalid status.a: Invalid value: \"string\": .a in body must be of type integer: \"string\""

# --- the whole object
- name: rules of the whole object
  whole: true
  schema: {type: object, required: [spec], minProperties: 5, properties: {spec: {type: object}, metadata: {type: object, properties: {name: {type: string, maxLength: 3, pattern: "^a"}}}}}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: bcde}}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: 3:  in body should have at least 5 properties"
    - "FieldValueTooLong metadata.name: Too long: may not be more than 3 bytes"
    - "FieldValueRequired spec: Required value"
- name: alternatives of the whole object
  whole: true
  schema: {type: object, properties: {spec: {type: object}, data: {type: object}}, anyOf: [{required: [spec]}, {required: [data]}]}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}}
  errors:
    - "FieldValueInvalid <nil>: Invalid value: \"\": \"\" must validate at least one schema (anyOf)"
    - "FieldValueRequired spec: Required value"
- name: choices of the kind are always checked
  whole: true
  schema: {type: object, properties: {kind: {type: string, enum: [Other]}, spec: {type: object}}}
  value: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, spec: {}}
  old: {apiVersion: example.com/v1, kind: Thing, metadata: {name: a}, spec: {}}
  errors:
    - "FieldValueNotSupported kind: Unsupported value: \"Thing\": supported values: \"Other\""
