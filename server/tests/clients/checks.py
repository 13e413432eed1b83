"""Helpers shared by the Python programs: connecting to the server, and assertions with descriptive messages."""

import json
import os
import time

from kubernetes import client, config

# How long to wait for an expected condition.
TIMEOUT_SECONDS = 20


def connect():
    """Configures all clients created afterwards to use the server in KUBECONFIG."""
    config.load_kube_config(config_file=os.environ["KUBECONFIG"])


def namespace(name):
    """Creates a dedicated namespace and returns its name."""
    core = client.CoreV1Api()
    created = core.create_namespace({"metadata": {"generateName": f"{name}-"}})
    assert_equal("phase of a new namespace", created.status.phase, "Active")
    return created.metadata.name


def assert_equal(description, found, expected):
    """Asserts that two values are equal."""
    if found != expected:
        raise AssertionError(f"{description}: {found!r}, should be {expected!r}")


def assert_true(description, condition):
    """Asserts that a condition is true."""
    if not condition:
        raise AssertionError(f"check failed: {description}")


def assert_rejected(description, code, reason, call, *arguments, **kwargs):
    """Asserts that a call fails with the given status code and reason, and returns the Status."""
    try:
        call(*arguments, **kwargs)
    except client.ApiException as error:
        status = json.loads(error.body)
        assert_equal(f"{description}: kind", status["kind"], "Status")
        assert_equal(f"{description}: HTTP status", error.status, code)
        assert_equal(f"{description}: code in {status}", status["code"], code)
        assert_equal(f"{description}: reason in {status}", status.get("reason"), reason)
        return status
    raise AssertionError(f"{description}: succeeded, expected {code} {reason}")


def eventually(description, condition):
    """Waits until a condition returns a truthy value, and returns that value."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        found = condition()
        if found:
            return found
        time.sleep(0.05)
    raise AssertionError(f"timed out after {TIMEOUT_SECONDS} s: {description}")
