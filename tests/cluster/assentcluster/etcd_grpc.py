"""gRPC clients of etcd's API that connect from a host of a test cluster.

The messages are dictionaries in the format of etcd's JSON gateway, so the same requests and
expectations apply to both transports. They are encoded with proto/etcd.proto, which the comparison
with real etcd therefore verifies too.
"""

import functools
import queue
import socket
import subprocess
import threading
from contextlib import suppress

import grpc
from google.protobuf import descriptor_pb2, json_format, message_factory

from .build import TOP
from .etcd import Client, Refused

DEADLINE_S = 30
KV, LEASE, MAINTENANCE = "etcdserverpb.KV/", "etcdserverpb.Lease/", "etcdserverpb.Maintenance/"
LOCK, ELECTION, AUTH = "v3lockpb.Lock/", "v3electionpb.Election/", "etcdserverpb.Auth/"
# Maps each path of the JSON gateway to the gRPC method, the request type and the response type.
METHODS = {
    "kv/range": (KV + "Range", "RangeRequest", "RangeResponse"),
    "kv/put": (KV + "Put", "PutRequest", "PutResponse"),
    "kv/deleterange": (KV + "DeleteRange", "DeleteRangeRequest", "DeleteRangeResponse"),
    "kv/txn": (KV + "Txn", "TxnRequest", "TxnResponse"),
    "kv/compaction": (KV + "Compact", "CompactionRequest", "HeaderResponse"),
    "watch": ("etcdserverpb.Watch/Watch", "WatchRequest", "WatchResponse"),
    "lease/grant": (LEASE + "LeaseGrant", "LeaseGrantRequest", "LeaseResponse"),
    "lease/revoke": (LEASE + "LeaseRevoke", "LeaseId", "HeaderResponse"),
    "lease/keepalive": (LEASE + "LeaseKeepAlive", "LeaseId", "LeaseResponse"),
    "lease/timetolive": (
        LEASE + "LeaseTimeToLive",
        "LeaseTimeToLiveRequest",
        "LeaseTimeToLiveResponse",
    ),
    "lease/leases": (LEASE + "LeaseLeases", "Empty", "LeaseLeasesResponse"),
    "lock/lock": (LOCK + "Lock", "LockRequest", "LockResponse"),
    "lock/unlock": (LOCK + "Unlock", "UnlockRequest", "HeaderResponse"),
    "election/campaign": (ELECTION + "Campaign", "CampaignRequest", "CampaignResponse"),
    "election/proclaim": (ELECTION + "Proclaim", "ProclaimRequest", "HeaderResponse"),
    "election/leader": (ELECTION + "Leader", "LeaderRequest", "LeaderResponse"),
    "election/observe": (ELECTION + "Observe", "LeaderRequest", "LeaderResponse"),
    "election/resign": (ELECTION + "Resign", "ResignRequest", "HeaderResponse"),
    "maintenance/status": (MAINTENANCE + "Status", "Empty", "StatusResponse"),
    "maintenance/alarm": (MAINTENANCE + "Alarm", "AlarmRequest", "AlarmResponse"),
    "maintenance/hashkv": (MAINTENANCE + "HashKV", "HashKVRequest", "HashKVResponse"),
    "health": ("grpc.health.v1.Health/Check", "NameRequest", "HealthResponse"),
    "auth/authenticate": (AUTH + "Authenticate", "AuthenticateRequest", "AuthenticateResponse"),
    "auth/enable": (AUTH + "AuthEnable", "Empty", "HeaderResponse"),
    "auth/disable": (AUTH + "AuthDisable", "Empty", "HeaderResponse"),
    "auth/status": (AUTH + "AuthStatus", "Empty", "AuthStatusResponse"),
    "auth/user/add": (AUTH + "UserAdd", "UserAddRequest", "HeaderResponse"),
    "auth/user/get": (AUTH + "UserGet", "NameRequest", "RolesResponse"),
    "auth/user/list": (AUTH + "UserList", "Empty", "UserListResponse"),
    "auth/user/delete": (AUTH + "UserDelete", "NameRequest", "HeaderResponse"),
    "auth/user/changepw": (
        AUTH + "UserChangePassword",
        "UserChangePasswordRequest",
        "HeaderResponse",
    ),
    "auth/user/grant": (AUTH + "UserGrantRole", "UserGrantRoleRequest", "HeaderResponse"),
    "auth/user/revoke": (AUTH + "UserRevokeRole", "UserRevokeRoleRequest", "HeaderResponse"),
    "auth/role/add": (AUTH + "RoleAdd", "NameRequest", "HeaderResponse"),
    "auth/role/get": (AUTH + "RoleGet", "RoleRequest", "RoleGetResponse"),
    "auth/role/list": (AUTH + "RoleList", "Empty", "RolesResponse"),
    "auth/role/delete": (AUTH + "RoleDelete", "RoleRequest", "HeaderResponse"),
    "auth/role/grant": (
        AUTH + "RoleGrantPermission",
        "RoleGrantPermissionRequest",
        "HeaderResponse",
    ),
    "auth/role/revoke": (
        AUTH + "RoleRevokePermission",
        "RoleRevokePermissionRequest",
        "HeaderResponse",
    ),
}


@functools.cache
def load_message_types():
    descriptors = subprocess.run(
        ["protoc", f"-I{TOP}", "--descriptor_set_out=/dev/stdout", "proto/etcd.proto"],
        check=True,
        capture_output=True,
    ).stdout
    return message_factory.GetMessages(
        descriptor_pb2.FileDescriptorSet.FromString(descriptors).file
    )


def find_message_type(name):
    return load_message_types()[f"assent.etcd.pb.{name}"]


class Relay:
    """Forwards the connections to a local port to the endpoint of `client`.

    gRPC creates its sockets in threads of its own, which cannot enter a host's network namespace.
    """

    def __init__(self, client):
        self._client = client
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            near, _ = self._listener.accept()
            try:
                far = self._client.connect()
            except OSError:
                near.close()
                continue
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            far.settimeout(None)
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self._copy, args=ends, daemon=True).start()

    @staticmethod
    def _copy(source, destination):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                destination.sendall(data)
        with suppress(OSError):
            destination.shutdown(socket.SHUT_RDWR)


class Stream:
    """A streaming call. Iterate over it for the responses. Use it as a context manager."""

    def __init__(self, channel, path, metadata):
        method, request_type, response_type = METHODS[path]
        self._request_type = find_message_type(request_type)
        self._requests = queue.SimpleQueue()
        self._call = channel.stream_stream(
            "/" + method, response_deserializer=find_message_type(response_type).FromString
        )(iter(self._requests.get, None), timeout=DEADLINE_S, metadata=metadata)

    def send(self, **request):
        self._requests.put(json_format.ParseDict(request, self._request_type()).SerializeToString())

    def end_requests(self):
        self._requests.put(None)

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return json_format.MessageToDict(next(self._call), preserving_proto_field_name=True)
        except grpc.RpcError as error:
            code, message = error.code().value[0], error.details()
            raise Refused("gRPC", {"error": message, "message": message, "code": code}) from None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._call.cancel()
        self.end_requests()


class GrpcClient(Client):
    """A Client that uses gRPC. request() returns the status 200 or, after any error, 400.

    `channel` has further options for the gRPC channel.
    """

    def __init__(self, *arguments, channel=(), **options):
        super().__init__(*arguments, **options)
        self._channel = grpc.insecure_channel(
            f"127.0.0.1:{Relay(self).port}",
            [
                ("grpc.enable_http_proxy", 0),
                ("grpc.max_receive_message_length", -1),
                ("grpc.initial_reconnect_backoff_ms", 100),
                ("grpc.max_reconnect_backoff_ms", 100),
                *channel,
            ],
        )

    def open_stream(self, path, **metadata):
        if self.token:
            metadata["token"] = self.token
        return Stream(self._channel, path, tuple(metadata.items()))

    def request(self, path, body):
        path = path.removeprefix("/v3/").removeprefix("/v3beta/").replace("kv/lease/", "lease/")
        with self.open_stream(path) as stream:
            stream.send(**body)
            stream.end_requests()
            try:
                [response] = stream
            except Refused as error:
                return 400, {"error": error.message, "message": error.message, "code": error.code}
        return 200, {"result": response} if path == "lease/keepalive" else response

    def watch(self, **request):
        with self.open_stream("watch") as stream:
            stream.send(create_request=request)
            yield from stream


def make_etcdctl_command(*arguments, endpoints="127.0.0.1:2379"):
    options = [f"--endpoints={endpoints}", "--dial-timeout=10s", "--command-timeout=20s"]
    return ["env", "ETCDCTL_API=3", "etcdctl", *options, *map(str, arguments)]


def etcdctl(host, *arguments, endpoints="127.0.0.1:2379", **options):
    """Runs etcdctl on `host` and returns the completed process."""
    command = make_etcdctl_command(*arguments, endpoints=endpoints)
    return host.namespaces.run(command, timeout=60, **options)
