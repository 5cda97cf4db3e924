"""A plain gRPC client of the store and the API server. docs/guides/grpc-clients.md explains it.

pip install grpcio grpcio-tools
eval "$(flotilla endpoints)" && python3 client.py
"""

import json
import os
import sys
import threading
from pathlib import Path

import grpc

if "FLOTILLA_PROTO_DIR" not in os.environ:
    sys.exit('first run: eval "$(flotilla endpoints)"')

# grpcio-tools compiles the .proto files that it finds on the module path.
sys.path.append(os.environ["FLOTILLA_PROTO_DIR"])
etcd, etcd_services = grpc.protos_and_services("etcd/rpc.proto")
election = grpc.protos("etcd/v3election.proto")
api, api_services = grpc.protos_and_services("flotilla/resources.proto")


def connect(server):
    """Connects to the STORE or to the API server. Each of the two has its own certificates."""

    def variable(name):
        return os.environ[f"FLOTILLA_{server}_{name}"]

    tls = grpc.ssl_channel_credentials(*(Path(variable(name)).read_bytes() for name in ("CACERT", "KEY", "CERT")))
    options = [("grpc.ssl_target_name_override", variable("SERVER_NAME"))]
    return grpc.secure_channel(variable("ENDPOINT"), tls, options)


def to_json(value):
    return json.dumps(value).encode()


def put_and_watch_key(store):
    key = b"/example/greeting"
    kv = etcd_services.KVStub(store)
    request = etcd.WatchRequest(create_request=etcd.WatchCreateRequest(key=key))
    watch = etcd_services.WatchStub(store).Watch(iter([request]))
    for response in watch:
        if response.created:
            kv.Put(etcd.PutRequest(key=key, value=b"hello"))
        for event in response.events:
            print(f"key: {event.EventType.Name(event.type)} {event.kv.key.decode()} = {event.kv.value.decode()}")
        if response.events:
            break
    watch.cancel()
    kv.DeleteRange(etcd.DeleteRangeRequest(key=key))


def list_and_watch_pods(resources):
    ref = dict(version="v1", resource="pods", namespace="default")
    pods = resources.List(api.ListRequest(ref=ref))
    print(f"pods: listed {len(pods.items)}")

    # The scheduling gate keeps this pod from running.
    spec = {"schedulingGates": [{"name": "example.com/never"}], "containers": [{"name": "main", "image": "busybox"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "grpc-example"}, "spec": spec}
    resources.Create(api.CreateRequest(ref=ref, object=to_json(pod)))

    # A watch that starts at the list's version misses nothing that happened since.
    selector = "metadata.name=grpc-example"
    watch = resources.Watch(api.WatchRequest(ref=ref, resource_version=pods.resource_version, field_selector=selector))
    event = next(event for response in watch for event in response.events)
    print(f"pods: {event.type} {json.loads(event.object)['metadata']['name']}")
    watch.cancel()
    resources.Delete(api.DeleteRequest(ref=dict(ref, name="grpc-example")))


class Leader:
    """The constructor returns once this candidate leads. It stays the leader for as long as it renews its lease."""

    def __init__(self, server, name):
        self.name = name
        self.leases = api_services.LeaseStub(server)
        self.lease = self.leases.LeaseGrant(etcd.LeaseGrantRequest(TTL=5))
        self.stopped = threading.Event()
        self.renewal = threading.Thread(target=self.renew, daemon=True)
        self.renewal.start()

        request = election.CampaignRequest(name=b"grpc-example", lease=self.lease.ID, value=name.encode())
        leader = api_services.ElectionStub(server).Campaign(request).leader
        self.fence = api.Fence(key=leader.key, create_revision=leader.rev)
        print(f"election: {name} leads")

    def renew(self):
        def requests():
            while not self.stopped.wait(self.lease.TTL / 3):
                yield etcd.LeaseKeepAliveRequest(ID=self.lease.ID)

        for answer in self.leases.LeaseKeepAlive(requests()):
            if answer.TTL == 0:
                print(f"the lease of {self.name} has expired", file=sys.stderr)

    def stop_renewing(self):
        self.stopped.set()
        self.renewal.join()

    def resign(self):
        self.leases.LeaseRevoke(etcd.LeaseRevokeRequest(ID=self.lease.ID))


def elect_and_write(server, resources):
    ref = dict(version="v1", resource="configmaps", namespace="default", name="grpc-example")
    # Server-side apply creates the ConfigMap or updates it.
    apply = dict(ref=ref, content_type="application/apply-patch+yaml", field_manager="grpc-example")

    def write(leader):
        data = {"writer": leader.name}
        patch = to_json({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": ref["name"]}, "data": data})
        try:
            resources.Patch(api.PatchRequest(**apply, patch=patch, fence=leader.fence))
            print(f"write by {leader.name}: done")
        except grpc.RpcError as error:
            status = dict(error.trailing_metadata()).get("flotilla-status-bin")
            if not status or json.loads(status)["reason"] != "LeaderFenced":
                raise
            print(f"write by {leader.name}: LeaderFenced")

    alice = Leader(server, "alice")
    write(alice)

    # Alice hangs. Her lease expires within 5 s and Bob wins, but she still believes that she leads.
    alice.stop_renewing()
    bob = Leader(server, "bob")
    write(bob)
    write(alice)

    resources.Delete(api.DeleteRequest(ref=ref, fence=bob.fence))
    bob.stop_renewing()
    bob.resign()


with connect("STORE") as store, connect("API") as server:
    resources = api_services.ResourcesStub(server)
    put_and_watch_key(store)
    list_and_watch_pods(resources)
    elect_and_write(server, resources)
