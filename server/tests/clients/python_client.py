"""Exercises the server as an operator would, with the official Python client: python_client.py TASK[,TASK...]

KUBECONFIG must be set to a path. TASK is a function below whose name does not begin with an underscore.
Exits with 0, or describes the failure.
"""

import faulthandler
import logging
import multiprocessing
import os
import sys
import tempfile
import threading

from kubernetes import client, dynamic, informer, utils, watch
from kubernetes.leaderelection import electionconfig
from kubernetes.leaderelection import leaderelection as election
from kubernetes.leaderelection.resourcelock import configmaplock, leaselock

from checks import TIMEOUT_SECONDS, connect, assert_equal, eventually, assert_true, namespace, assert_rejected

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"


def _config_map(name, data=None, **metadata):
    return client.V1ConfigMap(metadata=client.V1ObjectMeta(name=name, **metadata), data=data)


def objects():
    """Create, read, replace, conflict, delete."""
    core, space = client.CoreV1Api(), namespace("objects")
    created = core.create_namespaced_config_map(space, _config_map("one", {"a": "1"}, labels={"app": "x"}))
    assert_true("a new object has uid, creationTimestamp, resourceVersion", created.metadata.uid
                and created.metadata.creation_timestamp and created.metadata.resource_version)
    assert_equal("namespace", created.metadata.namespace, space)
    status = assert_rejected("the same name again", 409, "AlreadyExists",
                             core.create_namespaced_config_map, space, _config_map("one"))
    assert_equal("message", status["message"], 'configmaps "one" already exists')
    assert_equal("details", status["details"], {"name": "one", "kind": "configmaps"})

    read = core.read_namespaced_config_map("one", space)
    assert_equal("as read", read.to_dict(), created.to_dict())
    read.data = {"a": "2"}
    replaced = core.replace_namespaced_config_map("one", space, read)
    assert_equal("data", replaced.data, {"a": "2"})
    assert_true("a replaced object has another resourceVersion",
                replaced.metadata.resource_version != created.metadata.resource_version)
    assert_equal("uid", replaced.metadata.uid, created.metadata.uid)
    same = core.replace_namespaced_config_map("one", space, replaced)
    assert_equal("resourceVersion after no change", same.metadata.resource_version, replaced.metadata.resource_version)
    status = assert_rejected("replace with a stale object", 409, "Conflict",
                             core.replace_namespaced_config_map, "one", space, read)
    assert_equal("message", status["message"], 'Operation cannot be fulfilled on configmaps "one": the object has been '
                 "modified; please apply your changes to the latest version and try again")
    read.metadata.resource_version = None
    read.data = {"a": "3"}
    assert_equal("data", core.replace_namespaced_config_map("one", space, read).data, {"a": "3"})
    wrong = _config_map("one", uid="0f0f0f0f-0000-4000-8000-000000000000")
    assert_rejected("replace one with another uid", 409, "Conflict", core.replace_namespaced_config_map, "one", space, wrong)
    assert_rejected("replace under another name", 400, "BadRequest",
                    core.replace_namespaced_config_map, "two", space, _config_map("one"))
    assert_rejected("replace a missing object", 404, "NotFound",
                    core.replace_namespaced_config_map, "two", space, _config_map("two"))
    assert_rejected("a bad name", 422, "Invalid", core.create_namespaced_config_map, space, _config_map("No"))
    assert_rejected("a bad namespace", 404, "NotFound", core.create_namespaced_config_map, "nowhere", _config_map("one"))

    dry_run = core.create_namespaced_config_map(space, _config_map(None, generate_name="try-"), dry_run="All")
    assert_true("a dry run generates a name", dry_run.metadata.name.startswith("try-"))
    assert_rejected("read after a dry run", 404, "NotFound", core.read_namespaced_config_map, dry_run.metadata.name, space)
    # The client's types reject unknown fields themselves, but a patch is untyped.
    status = assert_rejected("an unknown field", 422, "Invalid", core.patch_namespaced_config_map, "one", space,
                             {"dat": {}}, field_validation="Strict", _content_type=MERGE_PATCH)
    assert_true(f"{status['message']!r} names the field", 'unknown field "dat"' in status["message"])

    wrong = client.V1DeleteOptions(preconditions=client.V1Preconditions(uid="another"))
    assert_rejected("delete with another uid", 409, "Conflict", core.delete_namespaced_config_map, "one", space, body=wrong)
    deleted = core.delete_namespaced_config_map("one", space)
    assert_equal("delete response", (deleted["status"], deleted["details"]["uid"]), ("Success", created.metadata.uid))
    assert_rejected("read a deleted object", 404, "NotFound", core.read_namespaced_config_map, "one", space)
    for number in range(3):
        core.create_namespaced_config_map(space, _config_map(f"m{number}", labels={"many": "yes"}))
    core.delete_collection_namespaced_config_map(space, label_selector="many=yes")
    left = core.list_namespaced_config_map(space).items
    assert_equal("names left", [one.metadata.name for one in left if one.metadata.name.startswith("m")], [])

    secret = core.create_namespaced_secret(space, {"metadata": {"name": "s"}, "stringData": {"key": "value"}})
    assert_equal("secret", (secret.data, secret.type, secret.string_data), ({"key": "dmFsdWU="}, "Opaque", None))
    core.delete_namespace(space)
    eventually("the namespace is gone",
               lambda: space not in [one.metadata.name for one in core.list_namespace().items])


def finalizers():
    """An object with finalizers remains until the last one is removed."""
    core, space = client.CoreV1Api(), namespace("finalizers")
    core.create_namespaced_config_map(space, _config_map("one", finalizers=["example.com/a", "example.com/b"]))
    core.delete_namespaced_config_map("one", space)
    read = core.read_namespaced_config_map("one", space)
    assert_true("it has a deletionTimestamp", read.metadata.deletion_timestamp)
    assert_equal("grace period", read.metadata.deletion_grace_period_seconds, 0)

    def patched(body, content_type):
        return core.patch_namespaced_config_map("one", space, body, _content_type=content_type)
    added = {"metadata": {"finalizers": ["example.com/a", "example.com/b", "example.com/c"]}}
    assert_rejected("a new finalizer", 422, "Invalid", patched, added, MERGE_PATCH)
    left = patched([{"op": "remove", "path": "/metadata/finalizers/0"}], JSON_PATCH)
    assert_equal("finalizers", left.metadata.finalizers, ["example.com/b"])
    last = patched({"metadata": {"$deleteFromPrimitiveList/finalizers": ["example.com/b"]}}, STRATEGIC_PATCH)
    assert_equal("finalizers", last.metadata.finalizers, None)
    assert_rejected("read a deleted object", 404, "NotFound", core.read_namespaced_config_map, "one", space)


def owners():
    """Background, foreground and orphan deletion of dependents."""
    core, space = client.CoreV1Api(), namespace("owners")
    for policy in ["Background", "Foreground", "Orphan"]:
        owner = core.create_namespaced_config_map(space, _config_map("owner"))
        reference = client.V1OwnerReference(api_version="v1", kind="ConfigMap", name="owner", uid=owner.metadata.uid,
                                            controller=True, block_owner_deletion=True)
        core.create_namespaced_config_map(space, _config_map("owned", owner_references=[reference]))
        core.delete_namespaced_config_map("owner", space, propagation_policy=policy)

        def names():
            return {one.metadata.name for one in core.list_namespaced_config_map(space).items}
        eventually(f"{policy}: the owner is gone", lambda: "owner" not in names())
        if policy == "Orphan":
            owned = eventually("the owner's reference is removed", lambda: next(iter(
                [one for one in [core.read_namespaced_config_map("owned", space)]
                 if not one.metadata.owner_references]), None))
            assert_equal("uid stays", bool(owned.metadata.uid), True)
        else:
            eventually(f"{policy}: its dependent is gone", lambda: "owned" not in names())


def patches():
    """JSON, merge and strategic merge patch."""
    core, apps, space = client.CoreV1Api(), client.AppsV1Api(), namespace("patches")
    core.create_namespaced_config_map(space, _config_map("one", {"a": "1", "b": "2"}))

    def patched(body, content_type, **kwargs):
        return core.patch_namespaced_config_map("one", space, body, _content_type=content_type, **kwargs)

    steps = [{"op": "test", "path": "/data/a", "value": "1"}, {"op": "replace", "path": "/data/a", "value": "3"},
             {"op": "copy", "from": "/data/a", "path": "/data/d.e"}, {"op": "remove", "path": "/data/b"}]
    assert_equal("after a JSON patch", patched(steps, JSON_PATCH).data, {"a": "3", "d.e": "3"})
    assert_rejected("a JSON patch whose test fails", 422, "Invalid", patched, steps, JSON_PATCH)
    assert_equal("an object as patch", patched({"data": {"a": "3"}}, None).data, {"a": "3", "d.e": "3"})
    merged = patched({"data": {"a": None, "f": "5"}}, MERGE_PATCH)
    assert_equal("after a merge patch", merged.data, {"d.e": "3", "f": "5"})
    again = patched({"data": {"f": "5"}}, MERGE_PATCH)
    assert_equal("resourceVersion after no change", again.metadata.resource_version, merged.metadata.resource_version)
    assert_rejected("a patch of an older resourceVersion", 409, "Conflict", patched,
                    {"metadata": {"resourceVersion": "1"}, "data": {"g": "6"}}, MERGE_PATCH)
    assert_rejected("an unknown patch type", 415, "UnsupportedMediaType", patched, {}, "application/json")
    dry_run = patched({"data": {"h": "7"}}, STRATEGIC_PATCH, dry_run="All")
    assert_equal("data in a dry run", dry_run.data, {"d.e": "3", "f": "5", "h": "7"})
    assert_equal("data after it", core.read_namespaced_config_map("one", space).data, merged.data)

    apps.create_namespaced_deployment(space, _deployment("web"))
    image = {"spec": {"template": {"spec": {"containers": [{"name": "sidecar", "image": "sidecar:2"}]}}}}
    web = apps.patch_namespaced_deployment("web", space, image, _content_type=STRATEGIC_PATCH)
    assert_equal("images", {one.name: one.image for one in web.spec.template.spec.containers},
                 {"main": "main:1", "sidecar": "sidecar:2"})
    assert_equal("generation", web.metadata.generation, 2)
    gone = {"spec": {"template": {"spec": {"containers": [{"$patch": "delete", "name": "sidecar"}]}}}}
    web = apps.patch_namespaced_deployment("web", space, gone, _content_type=STRATEGIC_PATCH)
    assert_equal("containers", [one.name for one in web.spec.template.spec.containers], ["main"])
    image = {"spec": {"template": {"spec": {"containers": [{"name": "other", "image": "other:1"}]}}}}
    web = apps.patch_namespaced_deployment("web", space, image, _content_type=MERGE_PATCH)
    assert_equal("containers after a merge patch", [one.name for one in web.spec.template.spec.containers], ["other"])

    status = apps.patch_namespaced_deployment_status(
        "web", space, {"status": {"replicas": 2, "observedGeneration": 4}, "spec": {"replicas": 9}},
        _content_type=MERGE_PATCH)
    assert_equal("replicas in spec and status", (status.spec.replicas, status.status.replicas), (2, 2))
    scale = apps.read_namespaced_deployment_scale("web", space)
    assert_equal("scale", (scale.spec.replicas, scale.status.replicas, scale.status.selector), (2, 2, "app=web"))
    scale.spec.replicas = 5
    apps.replace_namespaced_deployment_scale("web", space, scale)
    apps.patch_namespaced_deployment_scale("web", space, {"spec": {"replicas": 6}}, _content_type=MERGE_PATCH)
    assert_equal("replicas", apps.read_namespaced_deployment("web", space).spec.replicas, 6)


def lists():
    """Pagination at one revision, selectors, and watches that resume from a list."""
    core, space = client.CoreV1Api(), namespace("lists")
    for number in range(7):
        labels = {"parity": "odd" if number % 2 else "even", "number": str(number)}
        core.create_namespaced_config_map(space, _config_map(f"m{number}", {"n": str(number)}, labels=labels))

    def names(**kwargs):
        return [one.metadata.name for one in core.list_namespaced_config_map(space, **kwargs).items
                if one.metadata.name.startswith("m")]
    assert_equal("odd", names(label_selector="parity=odd"), ["m1", "m3", "m5"])
    assert_equal("set", names(label_selector="number in (1,2),parity!=odd"), ["m2"])
    assert_equal("without a label", names(label_selector="!parity"), [])
    assert_equal("by name", names(field_selector="metadata.name=m4"), ["m4"])
    assert_rejected("an unsupported field selector", 400, "BadRequest", names, field_selector="data.n=1")
    assert_rejected("a bad selector", 400, "BadRequest", names, label_selector="a in b")

    first = core.list_namespaced_config_map(space, limit=3, label_selector="parity")
    core.create_namespaced_config_map(space, _config_map("m55", labels={"parity": "odd"}))
    page, pages = first, [[one.metadata.name for one in first.items]]
    while page.metadata._continue:
        page = core.list_namespaced_config_map(space, limit=3, label_selector="parity",
                                               _continue=page.metadata._continue)
        assert_equal("resourceVersion of a page", page.metadata.resource_version, first.metadata.resource_version)
        pages.append([one.metadata.name for one in page.items])
    assert_equal("pages", pages, [["m0", "m1", "m2"], ["m3", "m4", "m5"], ["m6"]])
    assert_rejected("a bad token", 400, "BadRequest", core.list_namespaced_config_map, space, limit=3, _continue="x")
    then = core.list_namespaced_config_map(space, resource_version=first.metadata.resource_version,
                                           resource_version_match="Exact")
    assert_equal("m55 in the list at an older revision", "m55" in [one.metadata.name for one in then.items], False)

    # Watch from the version of this list.
    def act():
        core.patch_namespaced_config_map("m1", space, {"data": {"n": "x"}}, _content_type=MERGE_PATCH)
        core.patch_namespaced_config_map("m3", space, {"metadata": {"labels": {"parity": "none"}}},
                                         _content_type=MERGE_PATCH)
        core.patch_namespaced_config_map("m0", space, {"metadata": {"labels": {"parity": "odd"}}},
                                         _content_type=MERGE_PATCH)
        core.delete_namespaced_config_map("m5", space)
    act()
    stream = watch.Watch().stream(core.list_namespaced_config_map, space, label_selector="parity=odd",
                                  resource_version=first.metadata.resource_version, timeout_seconds=2)
    events = [(event["type"], event["object"].metadata.name) for event in stream]
    assert_equal("events of a selector", events,
                 [("ADDED", "m55"), ("MODIFIED", "m1"), ("DELETED", "m3"), ("ADDED", "m0"), ("DELETED", "m5")])
    stream = watch.Watch().stream(core.list_namespaced_config_map, space, label_selector="parity=odd",
                                  resource_version="0", timeout_seconds=1)
    assert_equal("events from 0", {(event["type"], event["object"].metadata.name) for event in stream},
                 {("ADDED", "m0"), ("ADDED", "m1"), ("ADDED", "m55")})

    # A watch with initial events.
    stream = watch.Watch().stream(
        core.list_namespaced_config_map, space, label_selector="parity=odd", send_initial_events=True,
        resource_version_match="NotOlderThan", allow_watch_bookmarks=True, timeout_seconds=TIMEOUT_SECONDS)
    seen, bookmark = [], None
    for event in stream:
        if event["type"] == "BOOKMARK":
            bookmark = event["raw_object"]
            break
        seen.append((event["type"], event["object"].metadata.name))
    assert_equal("first events", seen, [("ADDED", "m0"), ("ADDED", "m1"), ("ADDED", "m55")])
    assert_equal("annotations of the bookmark", bookmark["metadata"]["annotations"], {"k8s.io/initial-events-end": "true"})
    assert_equal("kind of the bookmark", (bookmark["kind"], bookmark["apiVersion"]), ("ConfigMap", "v1"))
    everywhere = core.list_config_map_for_all_namespaces(label_selector="parity=even")
    assert_equal("in all namespaces", [one.metadata.name for one in everywhere.items], ["m2", "m4", "m6"])


def shared_informer():
    """The client's informer cache tracks the server."""
    core, space = client.CoreV1Api(), namespace("informer")
    core.create_namespaced_config_map(space, _config_map("before", labels={"app": "x"}))
    seen = []
    cache = informer.SharedInformer(core.list_namespaced_config_map, namespace=space, label_selector="app=x")
    for kind in ["ADDED", "MODIFIED", "DELETED"]:
        cache.add_event_handler(kind, lambda one, kind=kind: seen.append((kind, one.metadata.name)))
    cache.start()
    try:
        eventually("it has the existing objects", lambda: seen == [("ADDED", "before")])
        core.create_namespaced_config_map(space, _config_map("after", labels={"app": "x"}))
        core.create_namespaced_config_map(space, _config_map("other", labels={"app": "y"}))
        core.patch_namespaced_config_map("before", space, {"data": {"k": "v"}}, _content_type=MERGE_PATCH)
        core.delete_namespaced_config_map("after", space)
        expected = [("ADDED", "before"), ("ADDED", "after"), ("MODIFIED", "before"), ("DELETED", "after")]
        eventually(f"it has seen {expected}", lambda: seen == expected)
        assert_equal("cache", [(one.metadata.name, one.data) for one in cache.cache.list()], [("before", {"k": "v"})])
    finally:
        cache.stop()


def dynamic_client():
    """Untyped access to resources found through discovery."""
    core, space = client.CoreV1Api(), namespace("dynamic")
    for discoverer in [dynamic.EagerDiscoverer, dynamic.LazyDiscoverer]:
        with tempfile.TemporaryDirectory() as cache_dir:
            api = dynamic.DynamicClient(client.ApiClient(), cache_file=f"{cache_dir}/cache", discoverer=discoverer)
            _use_dynamic_client(api, space)
    core.delete_namespace(space)


def _use_dynamic_client(api, space):
    assert_equal("minor version", api.version["kubernetes"]["minor"], "37")
    config_maps = api.resources.get(api_version="v1", kind="ConfigMap")
    deployments = api.resources.get(kind="Deployment")
    assert_equal("group of Deployment", (deployments.group, deployments.api_version, deployments.name),
                 ("apps", "v1", "deployments"))
    leases = api.resources.search(singular_name="lease") or api.resources.search(kind="Lease")
    assert_true("Lease is in coordination.k8s.io", "coordination.k8s.io" in [one.group for one in leases])
    assert_equal("short names", api.resources.get(api_version="v1", kind="Pod").short_names, ["po"])
    assert_true("Deployment has a subresource scale", "scale" in deployments.subresources)

    created = config_maps.create(namespace=space, body={"kind": "ConfigMap", "apiVersion": "v1",
                                                        "metadata": {"name": "one"}, "data": {"a": "1"}})
    since = created.metadata.resourceVersion
    config_maps.patch(namespace=space, name="one", body={"data": {"b": "2"}})
    config_maps.patch(namespace=space, name="one", body=[{"op": "remove", "path": "/data/a"}],
                      content_type=JSON_PATCH)
    read = config_maps.get(namespace=space, name="one")
    assert_equal("data", read.data.to_dict(), {"b": "2"})
    changed = read.to_dict()
    changed["data"]["c"] = "3"
    config_maps.replace(namespace=space, body=changed)
    listed = config_maps.get(namespace=space, field_selector="metadata.name=one")
    assert_equal("kind of a list", listed.kind, "ConfigMapList")
    assert_equal("items", [(one.kind, one.data.to_dict()) for one in listed.items], [("ConfigMap", {"b": "2", "c": "3"})])
    config_maps.delete(namespace=space, name="one")
    events = [event["type"] for event in
              config_maps.watch(namespace=space, name="one", resource_version=since, timeout=1)]
    assert_equal("events", events, ["MODIFIED", "MODIFIED", "MODIFIED", "DELETED"])
    try:
        config_maps.get(namespace=space, name="one")
        raise AssertionError("the deleted object still exists")
    except dynamic.exceptions.NotFoundError as error:
        assert_equal("summary", error.summary(), 'configmaps "one" not found')

    deployments.create(namespace=space, body=_deployment("web"))
    scaled = deployments.scale.patch(namespace=space, name="web", body={"spec": {"replicas": 3}},
                                     content_type=MERGE_PATCH)
    assert_equal("scale", (scaled.kind, scaled.spec.replicas), ("Scale", 3))
    assert_equal("status", deployments.status.get(namespace=space, name="web").spec.replicas, 3)
    deployments.delete(namespace=space, name="web")


def manifests():
    """utils.create_from_dict creates resources of several groups."""
    space = namespace("manifests")
    created = [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"},
         "spec": {"selector": {"app": "a"}, "ports": [{"port": 80}]}},
        _deployment("a"),
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "a"},
         "spec": {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": {"spec": {
             "restartPolicy": "Never", "containers": [{"name": "a", "image": "a"}]}}}}}},
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "a"},
         "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]},
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "a"},
         "spec": {"podSelector": {}}},
    ]
    utils.create_from_dict(client.ApiClient(), {"apiVersion": "v1", "kind": "List", "items": created}, namespace=space)
    service = client.CoreV1Api().read_namespaced_service("a", space)
    assert_true("a Service has an address", service.spec.cluster_ip.count(".") == 3)
    assert_equal("Service", (service.spec.type, service.spec.ports[0].protocol, service.spec.ports[0].target_port),
                 ("ClusterIP", "TCP", 80))
    deployment = client.AppsV1Api().read_namespaced_deployment("a", space)
    assert_equal("strategy", (deployment.spec.strategy.type, deployment.spec.strategy.rolling_update.max_surge),
                 ("RollingUpdate", "25%"))
    job = client.BatchV1Api().read_namespaced_cron_job("a", space)
    assert_equal("CronJob", (job.spec.concurrency_policy, job.spec.successful_jobs_history_limit), ("Allow", 3))
    policy = client.NetworkingV1Api().read_namespaced_network_policy("a", space)
    assert_equal("policy types", policy.spec.policy_types, ["Ingress"])


def custom_resource_definitions():
    """Custom objects exist for as long as their CRD does."""
    definitions, custom, space = client.ApiextensionsV1Api(), client.CustomObjectsApi(), namespace("custom")
    wheels = {"type": "object", "properties": {"wheels": {"type": "integer", "minimum": 0, "default": 4}}}
    name, every = "toys.play.example.com", ("play.example.com", "v1", space, "toys")
    definition = {"metadata": {"name": name}, "spec": {
        "group": "play.example.com", "scope": "Namespaced", "names": {"plural": "toys", "kind": "Toy"},
        "versions": [{"name": "v1", "served": True, "storage": True,
                      "subresources": {"status": {}, "scale": {"specReplicasPath": ".spec.wheels",
                                                               "statusReplicasPath": ".status.wheels"}},
                      "schema": {"openAPIV3Schema": {"type": "object", "required": ["spec"],
                                                     "properties": {"spec": wheels, "status": wheels}}}}]}}

    def define():
        names = definitions.create_custom_resource_definition(definition).spec.names
        assert_equal("names by default", (names.singular, names.list_kind), ("toy", "ToyList"))
        eventually("the CRD is established", lambda: ("Established", "True") in [
            (one.type, one.status) for one in definitions.read_custom_resource_definition(name).status.conditions or []])

    def create(name, **spec):
        return custom.create_namespaced_custom_object(*every, {
            "apiVersion": "play.example.com/v1", "kind": "Toy", "metadata": {"name": name}, "spec": spec})

    define()
    car = create("car", horn=True)
    assert_equal("spec with defaults, without unknown fields", car["spec"], {"wheels": 4})
    status = assert_rejected("negative wheels", 422, "Invalid", create, "bad", wheels=-1)
    # The schema reports an error, and so does the scale subresource, which reads the same field.
    assert_equal("fields", [cause["field"] for cause in status["details"]["causes"]], ["spec.wheels", ".spec.wheels"])
    assert_rejected("a strategic patch", 415, "UnsupportedMediaType", custom.patch_namespaced_custom_object, *every, "car", {},
                    _content_type=STRATEGIC_PATCH)
    patched = custom.patch_namespaced_custom_object(*every, "car", {"spec": {"wheels": 6}, "status": {"wheels": 9}})
    assert_equal("after a merge patch", (patched["spec"], patched["metadata"]["generation"], "status" in patched),
                 ({"wheels": 6}, 2, False))
    custom.patch_namespaced_custom_object_status(*every, "car", {"status": {"wheels": 5}})
    scale = custom.get_namespaced_custom_object_scale(*every, "car")
    assert_equal("scale", (scale["kind"], scale["spec"], scale["status"]), ("Scale", {"replicas": 6}, {"replicas": 5}))
    custom.patch_namespaced_custom_object_scale(*every, "car", {"spec": {"replicas": 3}})
    create("boat", wheels=0)
    listed = custom.list_namespaced_custom_object(*every)
    assert_equal("a list", (listed["kind"], [(one["metadata"]["name"], one["spec"]["wheels"]) for one in listed["items"]]),
                 ("ToyList", [("boat", 0), ("car", 3)]))
    custom.delete_namespaced_custom_object(*every, "boat")
    stream = watch.Watch().stream(custom.list_namespaced_custom_object, *every, timeout_seconds=1,
                                  resource_version=car["metadata"]["resourceVersion"])
    assert_equal("events", [(event["type"], event["object"]["metadata"]["name"]) for event in stream],
                 [("MODIFIED", "car")] * 3 + [("ADDED", "boat"), ("DELETED", "boat")])

    definitions.delete_custom_resource_definition(name)
    eventually("the CRD is gone", lambda: name not in [
        one.metadata.name for one in definitions.list_custom_resource_definition().items])
    define()
    assert_equal("remaining objects", custom.list_namespaced_custom_object(*every)["items"], [])
    definitions.delete_custom_resource_definition(name)


def events():
    """The core and events.k8s.io APIs serve the same Event objects."""
    core, api, space = client.CoreV1Api(), client.EventsV1Api(), namespace("events")
    one = core.create_namespaced_config_map(space, _config_map("one"))
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "one", "namespace": space, "uid": one.metadata.uid}
    core.create_namespaced_event(space, {
        "metadata": {"name": "old"}, "involvedObject": reference, "reason": "Seen", "message": "by the core form",
        "type": "Normal", "source": {"component": "test"}, "count": 2,
        "firstTimestamp": "2026-01-02T03:04:05Z", "lastTimestamp": "2026-01-02T03:04:06Z"})
    api.create_namespaced_event(space, {
        "metadata": {"name": "new"}, "regarding": reference, "reason": "Seen", "note": "by the newer form",
        "type": "Warning", "action": "Test", "reportingController": "example.com/test", "reportingInstance": "test-1",
        "eventTime": "2026-01-02T03:04:05.678901Z"})
    # The client's events.k8s.io type rejects an event without eventTime, which core events lack.
    old = client.CustomObjectsApi().get_namespaced_custom_object("events.k8s.io", "v1", space, "events", "old")
    assert_equal("the older one", (old["note"], old["regarding"]["name"], old["deprecatedCount"], old["deprecatedSource"]),
                 ("by the core form", "one", 2, {"component": "test"}))
    new = core.read_namespaced_event("new", space)
    assert_equal("the newer one", (new.message, new.involved_object.uid, new.reporting_component, new.event_time.microsecond),
                 ("by the newer form", one.metadata.uid, "example.com/test", 678901))
    found = core.list_namespaced_event(space, field_selector=f"involvedObject.uid={one.metadata.uid},type=Warning")
    assert_equal("by fields", [event.metadata.name for event in found.items], ["new"])


def lease_election():
    """Two candidates for a Lease."""
    _election(leaselock.LeaseLock, "election-lease")


def config_map_election():
    """Two candidates for the annotation of a ConfigMap."""
    _election(configmaplock.ConfigMapLock, "election-map")


def _election(lock, name):
    space = namespace(name)
    order, first_leads, first_may_end = [], threading.Event(), threading.Event()

    def lead_first():
        order.append("first")
        first_leads.set()
        # A leader whose callback fails stops renewing.
        first_may_end.wait(TIMEOUT_SECONDS)
        raise RuntimeError("the leader's callback fails")

    def candidate(identity, started):
        settings = electionconfig.Config(
            lock("elected", space, identity), lease_duration=3, renew_deadline=2, retry_period=1,
            onstarted_leading=started, onstopped_leading=lambda: order.append(f"{identity} stopped"))
        thread = threading.Thread(target=election.LeaderElection(settings).run, daemon=True)
        thread.start()
        return thread

    first = candidate("first", lead_first)
    assert_true("the first candidate leads", first_leads.wait(TIMEOUT_SECONDS))
    candidate("second", lambda: order.append("second"))
    # Wait for longer than the lease duration, during which the leader renews it.
    first.join(4)
    assert_equal("leaders while the first renews", order, ["first"])
    first_may_end.set()
    eventually("the second leads after the first", lambda: order == ["first", "first stopped", "second"])


def _deployment(name):
    containers = [{"name": "main", "image": "main:1"}, {"name": "sidecar", "image": "sidecar:1"}]
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {"replicas": 2, "selector": {"matchLabels": {"app": name}},
                     "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers}}}}


def _run_task(task):
    faulthandler.dump_traceback_later(3 * TIMEOUT_SECONDS, exit=True)
    connect()
    globals()[task]()
    # The candidate threads are still running and printing, which would crash the interpreter at shutdown.
    os._exit(0)


def _main():
    """Runs each task in its own process. It is forked, because importing the client takes seconds."""
    logging.disable(logging.ERROR)
    [tasks] = sys.argv[1:]
    # The client imports these lazily.
    _ = client.CoreV1Api, client.AppsV1Api
    for task in tasks.split(","):
        if task.startswith("_"):
            sys.exit(f"no such task: {task}")
        process = multiprocessing.get_context("fork").Process(target=_run_task, args=[task], name=task)
        process.start()
        process.join()
        if process.exitcode != 0:
            sys.exit(f"{task} exited with {process.exitcode}")


if __name__ == "__main__":
    _main()
