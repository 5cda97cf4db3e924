"""Tests typical uses of Python's `kubernetes` client against the cluster of $KUBECONFIG. Prints one TAP line for each test."""

import json
import logging
import threading
import traceback

import yaml
from kubernetes import client, config, utils, watch
from kubernetes.client.exceptions import ApiException
from kubernetes.dynamic import DynamicClient
from kubernetes.dynamic.exceptions import ConflictError, NotFoundError
from kubernetes.informer import ADDED, DELETED, MODIFIED, SharedInformer
from kubernetes.leaderelection.electionconfig import Config
from kubernetes.leaderelection.leaderelection import LeaderElection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

NAMESPACE = "python"
# The timeout of every wait. It is long enough to expire only after a real failure.
TIMEOUT_SECONDS = 120
MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
APPLY = "application/apply-patch+yaml"

config.load_kube_config()
core = client.CoreV1Api()
apps = client.AppsV1Api()


def config_map(name, data=None, labels=None):
    return client.V1ConfigMap(metadata=client.V1ObjectMeta(name=name, labels=labels), data=data)


def deployment(name):
    container = client.V1Container(
        name="main", image="none", command=["node", "-e", "console.log('started'); setInterval(() => {}, 1000)"]
    )
    return client.V1Deployment(
        metadata=client.V1ObjectMeta(name=name),
        spec=client.V1DeploymentSpec(
            replicas=1,
            selector=client.V1LabelSelector(match_labels={"app": name}),
            template=client.V1PodTemplateSpec(
                metadata=client.V1ObjectMeta(labels={"app": name}), spec=client.V1PodSpec(containers=[container])
            ),
        ),
    )


def refusal(call, *args, **kwargs):
    """Runs a call that the server is expected to reject, and returns the Status of the rejection."""
    try:
        call(*args, **kwargs)
    except ApiException as error:
        return json.loads(error.body)
    raise AssertionError("the call was not refused")


def equal(found, wanted):
    assert found == wanted, f"{found!r} is not {wanted!r}"


def objects():
    """objects are created, read, replaced, listed by labels and fields, and deleted"""
    created = core.create_namespaced_config_map(NAMESPACE, config_map("typed", {"a": "1"}, {"kind": "typed"}))
    core.create_namespaced_config_map(NAMESPACE, config_map("other"))
    created.data["a"] = "2"
    replaced = core.replace_namespaced_config_map("typed", NAMESPACE, created)
    equal(core.read_namespaced_config_map("typed", NAMESPACE), replaced)
    for selector in ({"label_selector": "kind in (typed)"}, {"field_selector": "metadata.name=typed"}):
        equal([one.metadata.name for one in core.list_namespaced_config_map(NAMESPACE, **selector).items], ["typed"])
    core.delete_collection_namespaced_config_map(NAMESPACE, label_selector="kind=typed")
    equal(refusal(core.read_namespaced_config_map, "typed", NAMESPACE)["reason"], "NotFound")


def refusals():
    """what the server refuses comes with its Status"""
    stale = core.create_namespaced_config_map(NAMESPACE, config_map("stale", {"a": "1"}))
    equal(refusal(core.create_namespaced_config_map, NAMESPACE, config_map("stale"))["reason"], "AlreadyExists")
    core.patch_namespaced_config_map("stale", NAMESPACE, {"data": {"a": "2"}}, _content_type=MERGE)
    equal(refusal(core.replace_namespaced_config_map, "stale", NAMESPACE, stale)["reason"], "Conflict")
    broken = deployment("broken")
    broken.spec.selector.match_labels = {"app": "another"}
    status = refusal(apps.create_namespaced_deployment, NAMESPACE, broken)
    equal((status["reason"], status["details"]["causes"][0]["field"]), ("Invalid", "spec.template.metadata.labels"))


def patches():
    """all forms of patches are taken"""
    apps.create_namespaced_deployment(NAMESPACE, deployment("patched"))

    def patch(body, **options):
        return apps.patch_namespaced_deployment("patched", NAMESPACE, body, **options)

    equal(patch([{"op": "replace", "path": "/spec/replicas", "value": 0}]).spec.replicas, 0)
    equal(patch({"metadata": {"labels": {"tier": "front"}}}, _content_type=MERGE).metadata.labels, {"tier": "front"})
    sidecar = {"spec": {"template": {"spec": {"containers": [{"name": "sidecar", "image": "none"}]}}}}
    containers = patch(sidecar, _content_type=STRATEGIC).spec.template.spec.containers
    equal(sorted(one.name for one in containers), ["main", "sidecar"])
    applied = {"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 2}}
    status = refusal(patch, applied, _content_type=APPLY, field_manager="python")
    equal(status["details"]["causes"][0]["field"], ".spec.replicas")
    owned = patch(applied, _content_type=APPLY, field_manager="python", force=True)
    equal(owned.spec.replicas, 2)
    equal([one.operation for one in owned.metadata.managed_fields if one.manager == "python"], ["Apply"])
    apps.delete_namespaced_deployment("patched", NAMESPACE, propagation_policy="Background")


def pages():
    """a list comes in pages"""
    for number in range(5):
        core.create_namespaced_config_map(NAMESPACE, config_map(f"page-{number}", labels={"paged": "yes"}))
    names, token = [], None
    while token != "":
        page = core.list_namespaced_config_map(NAMESPACE, label_selector="paged=yes", limit=2, _continue=token)
        names += [one.metadata.name for one in page.items]
        token = page.metadata._continue or ""
    equal(names, [f"page-{number}" for number in range(5)])


def watches():
    """a watch goes on where a list ended, and ends when it is told"""
    version = core.list_namespaced_config_map(NAMESPACE).metadata.resource_version
    core.create_namespaced_config_map(NAMESPACE, config_map("watched"))
    core.patch_namespaced_config_map("watched", NAMESPACE, {"data": {"a": "1"}}, _content_type=MERGE)
    core.delete_namespaced_config_map("watched", NAMESPACE)
    watcher, seen = watch.Watch(), []
    since = {"resource_version": version, "timeout_seconds": TIMEOUT_SECONDS}
    for event in watcher.stream(core.list_namespaced_config_map, NAMESPACE, **since):
        seen.append((event["type"], event["object"].metadata.name, event["object"].data))
        if event["type"] == "DELETED":
            watcher.stop()
    found = {"a": "1"}
    equal(seen, [("ADDED", "watched", None), ("MODIFIED", "watched", found), ("DELETED", "watched", found)])
    events = watch.Watch().stream(core.list_namespaced_config_map, NAMESPACE, resource_version=version, timeout_seconds=1)
    equal(len(list(events)), 3)


def logs():
    """a deployment's pod runs, and its log is followed"""
    apps.create_namespaced_deployment(NAMESPACE, deployment("running"))
    watcher = watch.Watch()
    selection = {"label_selector": "app=running", "timeout_seconds": TIMEOUT_SECONDS}
    for event in watcher.stream(core.list_namespaced_pod, NAMESPACE, **selection):
        pod = event["object"]
        if pod.status.phase == "Running":
            watcher.stop()
    lines = watch.Watch().stream(core.read_namespaced_pod_log, pod.metadata.name, NAMESPACE)
    equal(next(lines), "started")
    lines.close()
    scale = apps.read_namespaced_deployment_scale("running", NAMESPACE)
    equal((scale.spec.replicas, scale.status.selector), (1, "app=running"))
    apps.delete_namespaced_deployment("running", NAMESPACE)


def informers():
    """an informer has what is there, and hears of what changes"""
    core.create_namespaced_config_map(NAMESPACE, config_map("before", labels={"informed": "yes"}))
    informer = SharedInformer(core.list_namespaced_config_map, NAMESPACE, label_selector="informed=yes")
    heard = {kind: threading.Event() for kind in (ADDED, MODIFIED, DELETED)}
    for kind, event in heard.items():
        informer.add_event_handler(kind, lambda _, event=event: event.set())
    informer.start()
    assert heard[ADDED].wait(TIMEOUT_SECONDS)
    core.patch_namespaced_config_map("before", NAMESPACE, {"data": {"a": "1"}}, _content_type=MERGE)
    assert heard[MODIFIED].wait(TIMEOUT_SECONDS)
    equal(informer.cache.get_by_key(f"{NAMESPACE}/before").data, {"a": "1"})
    core.delete_namespaced_config_map("before", NAMESPACE)
    assert heard[DELETED].wait(TIMEOUT_SECONDS)
    equal(informer.cache.list(), [])
    # Stopping the informer aborts its watch, which the informer would log as an error.
    logging.getLogger("kubernetes.informer").setLevel(logging.CRITICAL)
    informer.stop()


def dynamic():
    """the dynamic client finds kinds by discovery and does all with them"""
    found = DynamicClient(client.ApiClient()).resources
    deployments = found.get(api_version="apps/v1", kind="Deployment")
    equal(deployments.subresources["scale"].kind, "Scale")
    equal({one.group_version for one in found.search(kind="Event")}, {"v1", "events.k8s.io/v1"})
    maps = found.get(api_version="v1", kind="ConfigMap")
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "dynamic"}, "data": {"a": "1"}}
    maps.server_side_apply(body, namespace=NAMESPACE, field_manager="one")
    body["data"]["a"] = "2"
    try:
        maps.server_side_apply(body, namespace=NAMESPACE, field_manager="two")
        raise AssertionError("another manager's field was taken")
    except ConflictError as error:
        assert 'conflict with "one": .data.a' in error.summary(), error.summary()
    maps.server_side_apply(body, namespace=NAMESPACE, field_manager="two", force_conflicts=True)
    maps.patch({"data": {"b": "3"}}, "dynamic", NAMESPACE, content_type=MERGE)
    equal(maps.get("dynamic", NAMESPACE).data.to_dict(), {"a": "2", "b": "3"})
    watcher = watch.Watch()
    for event in maps.watch(NAMESPACE, name="dynamic", watcher=watcher, timeout=TIMEOUT_SECONDS):
        equal((event["type"], event["object"].data.b), ("ADDED", "3"))
        watcher.stop()
    maps.delete("dynamic", NAMESPACE)
    try:
        maps.get("dynamic", NAMESPACE)
        raise AssertionError("the object is still there")
    except NotFoundError:
        pass


MANIFEST = """
apiVersion: v1
kind: Secret
metadata: {name: made}
stringData: {key: value}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: made}
spec:
  schedule: 0 0 1 1 *
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: none}]}}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: made}
spec: {podSelector: {}, policyTypes: [Ingress]}
"""


def manifests():
    """a manifest of several kinds is created, and what is there already is told"""

    def create():
        objects = yaml.safe_load_all(MANIFEST)
        return utils.create_from_yaml(client.ApiClient(), yaml_objects=objects, namespace=NAMESPACE)

    create()
    equal(core.read_namespaced_secret("made", NAMESPACE).data, {"key": "dmFsdWU="})
    try:
        create()
        raise AssertionError("the objects were created twice")
    except utils.FailToCreateError as error:
        equal([one.status for one in error.api_exceptions], [409, 409, 409])


def elections():
    """of two candidates one gets the lease, and renews it"""

    def candidate(identity):
        lock = LeaseLock("leader", NAMESPACE, identity)
        ignored = {"onstarted_leading": print, "onstopped_leading": print}
        return LeaderElection(Config(lock, lease_duration=600, renew_deadline=300, retry_period=1, **ignored))

    one, two = candidate("one"), candidate("two")
    equal([each.try_acquire_or_renew() for each in (one, two, one)], [True, False, True])
    equal(client.CoordinationV1Api().read_namespaced_lease("leader", NAMESPACE).spec.holder_identity, "one")


def main():
    core.create_namespace(client.V1Namespace(metadata=client.V1ObjectMeta(name=NAMESPACE)))
    tests = [objects, refusals, patches, pages, watches, logs, informers, dynamic, manifests, elections]
    print(f"1..{len(tests)}", flush=True)
    for number, test in enumerate(tests, 1):
        try:
            test()
            print(f"ok {number} - {test.__doc__}", flush=True)
        except Exception:
            print(f"not ok {number} - {test.__doc__}", flush=True)
            print("# " + traceback.format_exc().replace("\n", "\n# "), flush=True)


main()
