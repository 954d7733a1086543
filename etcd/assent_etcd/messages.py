"""etcd's messages: from protobuf's JSON to Python's values and back, and what etcd refuses without looking at its state."""

import base64
import json
import re
import reprlib
from collections.abc import Iterator
from typing import Any

Message = dict[str, Any]

# gRPC's codes, and the HTTP status of each
INVALID, TIMED_OUT, NOT_FOUND, DENIED, EXHAUSTED, PRECONDITION, OUT_OF_RANGE, UNSUPPORTED, INTERNAL, NO_TOKEN = 3, 4, 5, 7, 8, 9, 11, 12, 13, 16
HTTP_STATUS = {INVALID: 400, TIMED_OUT: 504, NOT_FOUND: 404, DENIED: 403, EXHAUSTED: 429, PRECONDITION: 412, OUT_OF_RANGE: 400,
               UNSUPPORTED: 501, INTERNAL: 500, NO_TOKEN: 401}
MAX_OPERATIONS = 128
MAX_MESSAGES = 2048
MAX_DEPTH = 32
MAX_TTL_S = 9_000_000_000


class Refused(Exception):
    """An error for the client. Clients compare texts that begin with "etcdserver:", so these are etcd's, letter for letter."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code, self.text = code, text


# A schema is a dict for a message, a list of one schema for a repeated field, a tuple of names for an enum, or a type.
RANGE: Message = {
    "key": bytes, "range_end": bytes, "limit": int, "revision": int, "sort_order": ("NONE", "ASCEND", "DESCEND"),
    "sort_target": ("KEY", "VERSION", "CREATE", "MOD", "VALUE"), "serializable": bool, "keys_only": bool, "count_only": bool,
    "min_mod_revision": int, "max_mod_revision": int, "min_create_revision": int, "max_create_revision": int}
PUT: Message = {"key": bytes, "value": bytes, "lease": int, "prev_kv": bool, "ignore_value": bool, "ignore_lease": bool}
DELETE: Message = {"key": bytes, "range_end": bytes, "prev_kv": bool}
COMPARE: Message = {
    "result": ("EQUAL", "GREATER", "LESS", "NOT_EQUAL"), "target": ("VERSION", "CREATE", "MOD", "VALUE", "LEASE"), "key": bytes,
    "range_end": bytes, "version": int, "create_revision": int, "mod_revision": int, "value": bytes, "lease": int}
OPERATION: Message = {"request_range": RANGE, "request_put": PUT, "request_delete_range": DELETE}
TXN: Message = {"compare": [COMPARE], "success": [OPERATION], "failure": [OPERATION]}
OPERATION["request_txn"] = TXN
LEASE: Message = {"ID": int, "TTL": int, "keys": bool}
WATCH: Message = {"create_request": {
    "key": bytes, "range_end": bytes, "start_revision": int, "progress_notify": bool, "prev_kv": bool,
    "filters": [("NOPUT", "NODELETE")], "watch_id": int, "fragment": bool}}
AUTHENTICATE: Message = {"name": str, "password": str}

# What goes to assentd as a write or a query. `expire` is ours; `renewed` is the index of the lease's last renewal.
SCHEMAS: dict[str, Message] = {
    "range": RANGE, "put": PUT, "deleterange": DELETE, "txn": TXN, "grant": LEASE, "revoke": LEASE, "keepalive": LEASE,
    "timetolive": LEASE, "leases": {}, "status": {}, "expire": {"ID": int, "renewed": int}}


def loaded(data: bytes) -> Any:
    if data.count(b"{") + data.count(b"[") > MAX_MESSAGES:  # before they are parsed, which would keep everything else waiting
        raise Refused(INVALID, "etcdserver: too many operations in txn request")
    try:
        return json.loads(data or b"{}")
    except (ValueError, RecursionError) as error:
        raise Refused(INVALID, f"assent-etcd: the request is no JSON: {error}") from error


def dumped(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def parsed(schema: Message, given: Any, depth: int = 0) -> Message:
    """Fields that are unknown, or have their default value, are left out."""
    if not isinstance(given, dict) or depth > MAX_DEPTH:
        raise Refused(INVALID, f"assent-etcd: a message is a JSON object, nested {MAX_DEPTH} deep at most")
    found = {}
    for name, kind in schema.items():
        first, *others = name.split("_")
        value = given.get(name, given.get(first + "".join(map(str.title, others))))
        if value is not None:
            value = _field(name, kind, value, depth)
            if value or isinstance(value, dict):
                found[name] = value
    return found


def _field(name: str, kind: Any, given: Any, depth: int) -> Any:
    if isinstance(kind, dict):
        return parsed(kind, given, depth + 1)
    try:
        if isinstance(kind, list) and isinstance(given, list):
            if len(given) > MAX_OPERATIONS:
                raise Refused(INVALID, "etcdserver: too many operations in txn request")
            return [_field(name, kind[0], one, depth) for one in given]
        if isinstance(kind, tuple):
            return kind[given] if type(given) is int and given >= 0 else kind[kind.index(given)]
        if kind is bytes:
            return base64.b64decode(given, validate=True)
        if kind is int and type(given) in (int, str) and re.fullmatch(r"-?[0-9]{1,19}", str(given)) and -1 << 63 <= int(given) < 1 << 63:
            return int(given)
        if kind in (bool, str) and isinstance(given, kind):
            return given
    except (ValueError, TypeError, IndexError):
        pass
    raise Refused(INVALID, f"assent-etcd: {name} cannot be {reprlib.repr(given)}")


def shown(value: Any) -> Any:
    """As protobuf's JSON has it: numbers and bytes are texts, and fields with their default value are left out."""
    if isinstance(value, dict):
        return {name: shown(one) for name, one in value.items() if one or isinstance(one, dict)}
    if isinstance(value, list):
        return [shown(one) for one in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return str(value) if type(value) is int else value


def covers(request: Message, key: bytes) -> bool:
    """Is the key among those that a request names? A range_end of one zero byte means: all from `key` on."""
    first: bytes = request.get("key", b"")
    end: bytes = request.get("range_end", b"")
    return key == first if not end else key >= first and (end == b"\0" or key < end)


def parts(call: str, request: Message) -> Iterator[tuple[Message, bool]]:
    """Each part of a request that names keys, in both branches of transactions, and whether it writes."""
    if call in ("range", "put", "deleterange"):
        yield request, call != "range"
    elif call == "txn":
        yield from ((compare, False) for compare in request.get("compare", []))
        for operation in request.get("success", []) + request.get("failure", []):
            for name, inner in operation.items():
                yield from parts(name.removeprefix("request_").replace("_", ""), inner)


def validate(call: str, request: Message) -> None:
    if call == "grant" and request.get("TTL", 0) > MAX_TTL_S:
        raise Refused(OUT_OF_RANGE, "etcdserver: too large lease TTL")
    if call == "txn":
        _count(request, MAX_OPERATIONS)
    for part, _ in parts(call, request):
        if "key" not in part:
            raise Refused(INVALID, "etcdserver: key is not provided")
        for field in ("value", "lease"):
            if part.get("ignore_" + field) and field in part:
                raise Refused(INVALID, f"etcdserver: {field} is provided")
    if call == "txn":
        _changed_once(request.get("success", []))
        _changed_once(request.get("failure", []))


def _count(txn: Message, allowed: int) -> None:
    allowed -= max(len(txn.get(part, [])) for part in TXN)
    if allowed < 0:
        raise Refused(INVALID, "etcdserver: too many operations in txn request")
    for operation in txn.get("success", []) + txn.get("failure", []):
        if len(operation) != 1:
            raise Refused(INVALID, "assent-etcd: an operation of a transaction is one request")
        if "request_txn" in operation:
            _count(operation["request_txn"], allowed)


def _changed_once(operations: list[Message]) -> tuple[set[bytes], list[Message]]:
    """Refuses a key that is put twice, or put and deleted, as far as etcd does. Returns the keys put, and the deletes."""
    puts: set[bytes] = set()
    deletes = [one["request_delete_range"] for one in operations if "request_delete_range" in one]

    def put(key: bytes) -> None:
        # Here etcd takes the zero byte for an ordinary end.
        if key in puts or any(covers(one, key) for one in deletes if one.get("range_end") != b"\0"):
            raise Refused(INVALID, "etcdserver: duplicate key given in txn request")
        puts.add(key)

    for txn in (one["request_txn"] for one in operations if "request_txn" in one):
        one, other = _changed_once(txn.get("success", [])), _changed_once(txn.get("failure", []))
        for key in one[0] | other[0]:  # only one of the two branches is taken
            put(key)
        deletes += one[1] + other[1]
    for operation in operations:
        if "request_put" in operation:
            put(operation["request_put"]["key"])
    return puts, deletes
