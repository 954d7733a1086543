"""The configuration file: see assent-etcd(8)."""

import configparser
import dataclasses
import ipaddress
import os
import re
import shutil
from dataclasses import dataclass, field

PATH = "/etc/assent-etcd/assent-etcd.conf"
LEAVE_IT_RUNNING = ("aws_vpc_net", "brocade", "cisco_mds", "dummy", "heuristics_ping", "ifmib", "mpath", "sanbox2", "scsi")  # fence agents


class Unusable(Exception):
    """A person has to do something; the text says what."""


@dataclass
class Fence:
    """How to know that another node is off: by `agent`, or by Pacemaker, where its name is `pacemaker`."""

    node: int
    addresses: list[str] = field(default_factory=list)
    port: int = 5407
    agent: str = ""
    parameters: dict[str, str] = field(default_factory=dict)
    pacemaker: str = ""


@dataclass
class Config:
    group: str = "etcd"
    socket: str = "/run/assent/assentd.sock"
    other_daemons: list[str] = field(default_factory=list)
    other_daemons_key: str = ""
    store: str = "/var/lib/assent-etcd/store.sqlite"
    timeout_ms: int = 1200  # Patroni waits a third of its retry_timeout, and 3.0 ends if it hears nothing at its start
    leader_keys: list[str] = field(default_factory=lambda: ["*/leader"])
    listen: list[str] = field(default_factory=lambda: ["127.0.0.1:2379"])
    local_users: list[str] = field(default_factory=lambda: ["root", "postgres"])
    users: str = "/etc/assent-etcd/users"
    tls_listen: list[str] = field(default_factory=list)
    tls_certificate: str = ""
    tls_key: str = ""
    tls_urls: list[str] = field(default_factory=list)
    fences: tuple[Fence, ...] = ()


def endpoint(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    try:
        if 0 < int(port) < 65536:
            return str(ipaddress.ip_address(host.strip("[]"))), int(port)
    except ValueError:
        pass
    raise ValueError(f"{text} is not an IP address and a port, like 127.0.0.1:2379 or [::1]:2379")


def read_config(path: str) -> Config:
    parser = configparser.ConfigParser(interpolation=None, default_section="")
    config = Config()
    try:
        with open(path, encoding="utf-8") as file:
            parser.read_file(file)
        for name in parser.sections():
            if name == "assent-etcd":
                _fill(config, parser[name])
            elif found := re.fullmatch(r"node ([1-9][0-9]{0,9})", name):
                config.fences += (_fence(int(found[1]), parser[name]),)
            else:
                raise ValueError(f"there is no section [{name}], only [assent-etcd] and [node ID]")
        _check(config)
    except (OSError, ValueError, configparser.Error) as error:
        raise Unusable(f"{path}: {error}. See assent-etcd(8)") from error
    return config


def _fill(target: Config | Fence, section: configparser.SectionProxy) -> None:
    """Each value gets the type of its default."""
    for name, text in section.items():
        if name not in {one.name for one in dataclasses.fields(target)} - {"node", "fences"}:
            raise ValueError(f"[{section.name}] has no key {name}")
        value: object = text
        match getattr(target, name):
            case list():
                value = text.replace(",", " ").split()
            case dict():
                pairs = [line.partition("=") for line in text.splitlines() if line]
                if not all(equals for _, equals, _ in pairs):
                    raise ValueError(f"{name} of [{section.name}] is lines of NAME=VALUE")
                value = {key.strip(): one.strip() for key, _, one in pairs}
            case int():
                if not text.isdigit() or not 0 < int(text) < 65536:
                    raise ValueError(f"{name} is a number from 1 to 65535")
                value = int(text)
        setattr(target, name, value)


def _fence(node: int, section: configparser.SectionProxy) -> Fence:
    fence = Fence(node)
    _fill(fence, section)
    if not [ipaddress.ip_address(address) for address in fence.addresses] or bool(fence.agent) == bool(fence.pacemaker):
        raise ValueError(f"[node {node}] needs addresses, and either agent or pacemaker")
    if not shutil.which(fence.agent or "stonith_admin"):
        raise ValueError(f"[node {node}]: there is no program {fence.agent or 'stonith_admin'}: install it")
    if fence.parameters.setdefault("action", "reboot") not in ("off", "reboot"):  # any other succeeds while the host runs on
        raise ValueError(f"[node {node}]: action is reboot or off")
    if fence.parameters.get("method", "").lower() == "cycle":
        raise ValueError(f"[node {node}]: with method=cycle an agent may succeed before the power is off: leave it out")
    if os.path.basename(fence.agent).removeprefix("fence_") in LEAVE_IT_RUNNING:
        raise ValueError(f"[node {node}]: {fence.agent} does not switch a host off, so its PostgreSQL would run on: take one that does")
    return fence


def _check(config: Config) -> None:
    for text in config.listen:
        if not ipaddress.ip_address(endpoint(text)[0]).is_loopback:
            raise ValueError(f"listen is for loopback alone, as it has no TLS: give {text} to tls_listen")
    for text in config.tls_listen:
        endpoint(text)
        if not config.tls_certificate or not config.tls_key:
            raise ValueError("tls_listen needs tls_certificate and tls_key")
    if not config.listen and not config.tls_listen:
        raise ValueError("neither listen nor tls_listen has an address")
    if config.other_daemons and not os.path.exists(config.other_daemons_key):
        raise ValueError("other_daemons needs the file other_daemons_key")
