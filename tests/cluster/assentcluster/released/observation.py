"""Reads all values that a node has stored, for the recorder and for the tests.

An observation maps the names of sections to JSON values. The sections select their fields by name,
so that a later release may report additional ones. If an interface changes, adapt these functions
so that they still return the recorded values.
"""

import json
import pathlib

from .. import etcd, example
from ..wait import wait_for
from . import kv
from .hosts import GROUPS, MACHINES, TIMEOUT_S
from .hosts import call, ctl, ctl_lines, read_local, read_status, request, run_worker

CLIENT_PORT = 5408
# The timers that are pending in each fixture, and that run within seconds after it is opened.
SHORT_TIMERS = ("in-checkpoint", "in-ledger")
LEASE_FIELDS = "id renewal_index fencing_number opened_by_txn"
TERMS_FIELDS = "secret ttl_ms ends_with holder lock no_wait now_ms"
KEY_FIELDS = "key value version create_revision mod_revision lease"


def pick(record, names):
    return {name: record.get(name) for name in names.split()}


def pick_each(records, names):
    return [pick(record, names) for record in records]


def list_differences(expected, actual, path=""):
    """Yields a description of each place at which two JSON values differ."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key in sorted(expected.keys() | actual.keys()):
            values = (side.get(key, "<absent>") for side in (expected, actual))
            yield from list_differences(*values, f"{path}.{key}")
    elif isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        for position, values in enumerate(zip(expected, actual)):
            yield from list_differences(*values, f"{path}[{position}]")
    elif type(expected) is not type(actual) or expected != actual:
        yield f"{path} was {expected!r:.400}, but is {actual!r:.400}"


def assert_same(expected, actual, what):
    differences = list(list_differences(expected, actual))
    assert not differences, f"{what}: {len(differences)} differences\n" + "\n".join(differences[:9])


# ---- The built-in store and the attached application


def observe_store(host, _):
    leases = kv.query(host, secrets={}).get("leases", [])
    return {
        "keys": pick_each(kv.query(host, scan={}).get("entries", []), "key value version"),
        "leases": [
            {
                **pick(lease, LEASE_FIELDS),
                **pick(lease["terms"], TERMS_FIELDS),
                **pick(lease["terms"].get("owner", {}), "node boot pid_namespace pid"),
            }
            for lease in leases
        ],
    }


def observe_store_history(host, inputs):
    command = ("watch", "--from", inputs["position"], "--limit", inputs["change_count"])
    fields = "index write key key_b64 value value_b64 version has_more has_expired"
    return pick_each(ctl_lines(host, "kv", *command), fields)


def observe_logbook(host, _):
    return json.loads(read_local(host, "logbook"))


def send_identified_write(host, group, write_id, data):
    """Sends a write under the given ID, and returns the outcome of the first such write."""
    assent = example.python_binding(host.build)
    arguments = assent.WriteId(*write_id), bytes.fromhex(data), 0, TIMEOUT_S * 1000
    try:
        reply = request(host, group, lambda client: client.write_as(*arguments))
    except assent.Error as error:
        # An attached application's results do not survive a restart, but the outcome does.
        reply = error.reply
    result = kv.decode("KvResult", reply.data) if group == "kv" else {}
    return {"outcome": reply.outcome.name, "index": reply.index, **pick(result, "status current")}


def observe_repeated_writes(host, inputs):
    return [send_identified_write(host, **write) for write in inputs["identified_writes"]]


# ---- State machines


def wait_short_timers(host):
    """Waits until the short timers have run on `host`."""

    def have_run(group):
        result = host.ctl("call", "--level", "local", group, "list_alarms")
        return {f"alarm {name}" for name in SHORT_TIMERS} <= set(result.json["result"])

    for group in MACHINES:
        wait_for(lambda group=group: have_run(group), 30, f"the stored timers of {group} to run")


def dump_machine(host, group, *source):
    return ctl(host, group, "machine", "dump", *source)


def observe_machines(host, _):
    def observe_machine(group):
        dump = dump_machine(host, group)
        timers = {
            name: {
                **pick(timer, "method arguments period_us"),
                "delay_hours": round(timer["delay_us"] / 3600e6),
            }
            for name, timer in dump["timers"].items()
        }
        keys = ctl(host, group, "machine", "keys")
        faults = read_status(host, group)["application"].get("faults", [])
        return {
            **pick(dump, "version state"),
            "order_of_notes": list(dump["state"]["notes"]),
            "timers": timers,
            "faults": pick_each(faults, "kind count index"),
            "key_limits": pick(keys, "min_age_s max_age_s long_term_mib principal_mib total_mib"),
            "keys": pick_each(keys["principals"], "name keys"),
        }

    return {group: observe_machine(group) for group in MACHINES}


def send_idempotent_call(host, group, key, method, arguments, code):
    """Makes a call, and returns the outcome of the first call with this key."""
    output = call(host, group, method, *arguments, key=key, code=code)
    # The message of a failure can be assent's own text, which any release may change.
    message = None if output["status"] == "failed" else output["message"]
    return {**pick(output, "status result error_name"), "message": message}


def observe_repeated_calls(host, inputs):
    return [send_idempotent_call(host, **call) for call in inputs["idempotent_calls"]]


# ---- assent-etcd


def connect_etcd(host):
    return etcd.Client(host).log_in("root", "root")


def observe_etcd(host, inputs):
    """Returns the data that an export also contains."""
    client = connect_etcd(host)

    def observe_lease(lease_id):
        lease = client.call("lease/timetolive", ID=lease_id, keys=True)
        return {
            **pick(lease, "ID grantedTTL"),
            "keys": sorted(lease.get("keys", [])),
            "remaining_hours": round(int(lease["TTL"]) / 3600),
        }

    def try_access(name, password):
        user = etcd.Client(host)
        status, reply = user.request("auth/authenticate", {"name": name, "password": password})
        if status != 200:
            return "cannot log in"
        user.token = reply["token"]
        keys = ("app/color", "other")
        return {key: user.request("kv/range", {"key": etcd.text(key)})[0] for key in keys}

    leases = client.call("lease/leases").get("leases", [])
    return {
        "keys": pick_each(client.call("kv/range", **etcd.EVERYTHING).get("kvs", []), KEY_FIELDS),
        "leases": [observe_lease(lease_id) for lease_id in sorted(row["ID"] for row in leases)],
        "is_auth_enabled": client.call("auth/status").get("enabled"),
        "users": {
            name: client.call("auth/user/get", name=name).get("roles")
            for name in client.call("auth/user/list")["users"]
        },
        "roles": {
            name: pick_each(
                client.call("auth/role/get", role=name).get("perm", []), "permType key range_end"
            )
            for name in client.call("auth/role/list")["roles"]
        },
        "access": [try_access(*login) for login in inputs["etcd_logins"]],
    }


def observe_etcd_token(host, inputs):
    return etcd.Client(host, token=inputs["etcd_token"]).get("app/color")


def observe_etcd_history(host, inputs):
    """Returns the keys at each revision that has not been compacted, and their events."""
    client = connect_etcd(host)
    first = inputs["etcd_compacted_revision"]
    last = int(client.call("kv/range", **etcd.EVERYTHING)["header"]["revision"])
    etcd.assert_compacted(client, first - 1)
    events = []
    for result in client.watch(**etcd.EVERYTHING, start_revision=first + 1, prev_kv=True):
        assert not result.get("canceled"), result
        events += [
            {
                "type": event.get("type", "PUT"),
                **pick(event["kv"], KEY_FIELDS),
                "previous": pick(event.get("prev_kv", {}), "value mod_revision"),
            }
            for event in result.get("events", [])
        ]
        if events and int(events[-1]["mod_revision"]) >= last:
            break
    oldest = client.call("kv/range", **etcd.EVERYTHING, revision=first)["kvs"]
    return {
        "revision": last,
        "auth_revision": client.call("auth/status")["authRevision"],
        "oldest_keys": pick_each(oldest, KEY_FIELDS),
        "events": events,
    }


# ---- Subscribers


def read_backlog(host, count):
    """Returns the first `count` messages of the subscriber "reader", without acknowledging them."""
    events = ctl_lines(host, "news", "subscribe", "--limit", count, "reader")
    messages = [event for event in events if event["event"] == "message"]
    return pick_each(messages, "index fencing_number node pid data data_b64")


def observe_backlog(host, inputs):
    return read_backlog(host, inputs["backlog_lengths"]["news"][host.node - 1])


def observe_positions(host, _):
    return {
        group: pick_each(ctl(host, group, "member", "list")["members"], "node name kind position")
        for group in ("news", "bus")
    }


def consume_cpg_backlog(host, inputs):
    return run_worker(host, inputs["backlog_lengths"]["bus"][host.node - 1])


# ---- The cluster


def try_key(host, secret, *command):
    """Returns the exit code of assentctl as a remote client."""
    pathlib.Path(host.namespaces.path("/run/client.key")).write_text(secret, "ascii")
    host.run("chmod", "600", "/run/client.key")
    options = ("-s", f"{host.address}:{CLIENT_PORT}", "--key-file", "/run/client.key")
    return host.ctl(*options, *command, timeout=TIMEOUT_S).rc


def observe_settings(host, _):
    settings = ctl(host, None, "config", "get")["settings"]
    return {key: value for key, value in settings.items() if key != "arbiters"}


def observe_client_keys(host, inputs):
    # The comparison fails, so a client with write permission changes nothing either.
    commands = {"read": ("get", "color"), "write": ("cas", "color", "no such value", "")}
    return {
        "list": pick_each(
            ctl(host, None, "key", "list")["keys"], "name identity permissions created_ms"
        ),
        "exit_codes": {
            name: {kind: try_key(host, secret, *command) for kind, command in commands.items()}
            for name, secret in inputs["client_keys"].items()
        },
    }


def observe_membership(host, _):
    def observe_group(group):
        status = read_status(host, group)
        return {
            **pick(status, "cluster_name cluster_id history_id nodelist losses quarantined"),
            "voters": pick_each(status["voters"], "node ledger_id votes"),
            "arbiters": pick_each(status["arbiters"], "address id"),
        }

    return {group: observe_group(group) for group in ("_settings", *GROUPS)}


def observe_arbiter(arbiter):
    """Returns the arbiter's records, which change as soon as the nodes hold an election."""
    fields = "name cluster_id ballot voted_for abandoned epoch generation in_sync"
    return [
        {**pick(cluster, "key arbiter name"), "groups": pick_each(cluster["groups"], fields)}
        for cluster in arbiter.status()["clusters"]
    ]


# The sections are observed in this order, so the machines' states follow the repeated calls.
SECTIONS = {
    "membership": observe_membership,
    "settings": observe_settings,
    "client_keys": observe_client_keys,
    "repeated_writes": observe_repeated_writes,
    "store": observe_store,
    "store_history": observe_store_history,
    "logbook": observe_logbook,
    "etcd": observe_etcd,
    "etcd_token": observe_etcd_token,
    "etcd_history": observe_etcd_history,
    "positions": observe_positions,
    "backlog": observe_backlog,
    "cpg_backlog": consume_cpg_backlog,
    "repeated_calls": observe_repeated_calls,
    "machines": observe_machines,
}
# A restore starts a new history in a new cluster, so it keeps none of these sections.
SECTIONS_OF_ONE_HISTORY = {
    "membership",
    "repeated_writes",
    "store_history",
    "etcd_history",
    "positions",
}


def observe(hosts, inputs, sections=SECTIONS):
    """Yields the name of each section, with a list of its values on `hosts`.

    This consumes the CPG backlogs, so a cluster can be observed only once.
    """
    for name, function in SECTIONS.items():
        if name in sections:
            for host in hosts if name == "machines" else ():
                wait_short_timers(host)
            yield name, [function(host, inputs) for host in hosts]
