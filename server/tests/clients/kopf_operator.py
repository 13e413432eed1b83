"""Runs an operator built on kopf and checks that it works: kopf_operator.py TASK

KUBECONFIG must be set to a path. TASK is `config_maps` or `deployments`.
Exits with 0, or describes the failure.
"""

import asyncio
import logging
import sys

import kopf
from kubernetes import client

from checks import connect, assert_equal, eventually, namespace, assert_rejected

FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
LAST_HANDLED = "kopf.zalando.org/last-handled-configuration"
MERGE_PATCH = "application/merge-patch+json"

# The handler calls, in order.
handled = []


@kopf.on.login()
def login(**kwargs):
    """Logs in with the kubeconfig. The default, the official client, looks for it before this program knows it."""
    return kopf.login_with_kubeconfig(**kwargs)


@kopf.on.startup()
def configure(settings, **_):
    """Stores progress only in annotations, because these resources have no status field for it."""
    settings.persistence.progress_storage = kopf.AnnotationsProgressStorage()
    settings.posting.level = logging.INFO


@kopf.on.create("configmaps", labels={"copy": "yes"})
def copy(body, spec, name, namespace, patch, **_):
    """Creates a copy that is owned by the original."""
    handled.append(("create", name))
    child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}-copy"}, "data": dict(body["data"])}
    kopf.append_owner_reference(child, body)
    client.CoreV1Api().create_namespaced_config_map(namespace, child)
    patch.metadata.labels["copied"] = "yes"
    kopf.info(body, reason="Copied", message="made a copy")


@kopf.on.update("configmaps", labels={"copy": "yes"}, field="data")
def update_copy(name, namespace, old, new, retry, **_):
    """Fails once, to check that the handler is retried."""
    handled.append(("update", name, old, new))
    if retry == 0:
        raise kopf.TemporaryError("once more", delay=0.2)
    client.CoreV1Api().patch_namespaced_config_map(f"{name}-copy", namespace, {"data": new}, _content_type=MERGE_PATCH)


@kopf.on.delete("configmaps", labels={"copy": "yes"})
def on_delete(name, namespace, **_):
    """Writes a marker for the deleted object."""
    handled.append(("delete", name))
    core = client.CoreV1Api()
    core.create_namespaced_config_map(namespace, {"metadata": {"name": f"{name}-was-here"}})


@kopf.on.event("configmaps", labels={"copy": "yes"})
def on_event(event, name, **_):
    """Records each event."""
    handled.append(("event", event["type"], name))


@kopf.on.create("apps", "v1", "deployments")
@kopf.on.update("apps", "v1", "deployments", field="spec.replicas")
def report_available(name, spec, patch, **_):
    """Reports all replicas as available, standing in for the missing Deployment controller."""
    handled.append(("deployment", name, spec["replicas"]))
    count = spec["replicas"]
    patch.status.update({"replicas": count, "readyReplicas": count, "availableReplicas": count})


def _calls(kind):
    return [one[1:] for one in handled if one[0] == kind]


def config_maps(space):
    """Tests the lifecycle of a ConfigMap, with handlers for each stage."""
    core = client.CoreV1Api()
    core.create_namespaced_config_map(space, {"metadata": {"name": "other"}, "data": {"a": "1"}})
    core.create_namespaced_config_map(
        space, {"metadata": {"name": "one", "labels": {"copy": "yes"}}, "data": {"a": "1"}})

    def read():
        return core.read_namespaced_config_map("one", space)
    one = eventually("the handler's label and kopf's annotation are there", lambda: next(
        (one for one in [read()] if (one.metadata.labels.get("copied") and LAST_HANDLED in one.metadata.annotations)), None))
    assert_equal("finalizers", one.metadata.finalizers, [FINALIZER])
    assert_equal("data", one.data, {"a": "1"})
    child = core.read_namespaced_config_map("one-copy", space)
    owner = child.metadata.owner_references[0]
    assert_equal("owner of the copy", (owner.kind, owner.name, owner.uid), ("ConfigMap", "one", one.metadata.uid))

    core.patch_namespaced_config_map("one", space, {"data": {"a": "2", "b": "3"}}, _content_type=MERGE_PATCH)
    eventually("the copy has changed, too",
               lambda: core.read_namespaced_config_map("one-copy", space).data == {"a": "2", "b": "3"})
    assert_equal("calls for an update that fails once", _calls("update"),
                 [("one", {"a": "1"}, {"a": "2", "b": "3"})] * 2)
    eventually("no progress is left in annotations",
               lambda: list(read().metadata.annotations) == [LAST_HANDLED])
    eventually("an Event was posted", lambda: [
        event for event in core.list_namespaced_event(space, field_selector="reason=Copied").items
        if event.involved_object.uid == one.metadata.uid and event.message == "made a copy"])

    deleted = core.delete_namespaced_config_map("one", space)
    assert_equal("uid in the delete response", deleted["metadata"]["uid"], one.metadata.uid)
    eventually("the object is gone",
               lambda: "one" not in [one.metadata.name for one in core.list_namespaced_config_map(space).items])
    assert_equal("calls for the deletion", _calls("delete"), [("one",)])
    core.read_namespaced_config_map("one-was-here", space)
    eventually("the copy is gone, too",
               lambda: "one-copy" not in [one.metadata.name for one in core.list_namespaced_config_map(space).items])
    assert_rejected("read a deleted object", 404, "NotFound", read)
    assert_equal("calls for a creation", _calls("create"), [("one",)])
    eventually("the last event is DELETED", lambda: _calls("event")[-1] == ("DELETED", "one"))
    other = core.read_namespaced_config_map("other", space)
    assert_equal("annotations of another object", other.metadata.annotations, None)


def deployments(space):
    """Tests a handler that writes the status."""
    apps = client.AppsV1Api()
    body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web"}},
                     "template": {"metadata": {"labels": {"app": "web"}},
                                  "spec": {"containers": [{"name": "web", "image": "web:1"}]}}}}
    apps.create_namespaced_deployment(space, body)

    def available():
        return apps.read_namespaced_deployment("web", space).status.available_replicas
    eventually("2 replicas are reported as available", lambda: available() == 2)
    apps.patch_namespaced_deployment_scale("web", space, {"spec": {"replicas": 5}}, _content_type=MERGE_PATCH)
    eventually("5 replicas are reported as available", lambda: available() == 5)
    image = {"spec": {"template": {"spec": {"containers": [{"name": "web", "image": "web:2"}]}}}}
    apps.patch_namespaced_deployment("web", space, image)
    web = eventually("kopf has seen all changes", lambda: next(
        (web for web in [apps.read_namespaced_deployment("web", space)]
         if "web:2" in web.metadata.annotations.get(LAST_HANDLED, "")), None))
    assert_equal("calls", _calls("deployment"), [("web", 2), ("web", 5)])
    assert_equal("status after it", web.status.available_replicas, 5)


async def _run(task, space):
    ready, stop = asyncio.Event(), asyncio.Event()
    operator = asyncio.create_task(
        kopf.operator(standalone=True, namespaces=[space], ready_flag=ready, stop_flag=stop))
    await asyncio.wait([operator, asyncio.create_task(ready.wait())], return_when=asyncio.FIRST_COMPLETED)
    try:
        await asyncio.to_thread(task, space)
    finally:
        stop.set()
        await operator


def _main():
    [task] = sys.argv[1:]
    tasks = {"config_maps": config_maps, "deployments": deployments}
    # kopf's log is only shown on failure.
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    connect()
    asyncio.run(_run(tasks[task], namespace(f"kopf-{task.replace('_', '-')}")))


if __name__ == "__main__":
    _main()
