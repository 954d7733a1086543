"""Runs Pacemaker on a host, with one resource that must run only once in the cluster.

The resource is a dummy, a dummy that depends on a claim, or an IP address that follows the master.
"""

import contextlib
import os
import shutil
import signal

from .build import TOP
from .process import Process
from .wait import wait_for

USER, GROUP = "hacluster", "haclient"
DIRECTORIES = (
    "lib/pacemaker/cib",
    "lib/pacemaker/pengine",
    "lib/pacemaker/blackbox",
    "lib/pacemaker/cores",
    "log/pacemaker",
)
# This file exists while the dummy resource is running.
RESOURCE_STATE = "/run/Dummy-alone.state"
ADDRESS = "10.77.0.200"
AGENTS = "/usr/lib/ocf/resource.d"
# The first node to start waits dc-deadtime for the others. Without fencing, the only protection is
# that a node stops its resources when it loses quorum.
CIB = """\
<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9"
     admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="options">
        <nvpair id="fencing" name="stonith-enabled" value="{fencing}"/>
        <nvpair id="without-quorum" name="no-quorum-policy" value="stop"/>
        <nvpair id="patience" name="dc-deadtime" value="2s"/>
        {options}
      </cluster_property_set>
    </crm_config>
    <nodes/>
    <resources>
      {resources}
      {device}
    </resources>
    <constraints>{constraints}</constraints>
    <rsc_defaults>
      <meta_attributes id="defaults">
        <nvpair id="stays" name="resource-stickiness" value="100"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status/>
</cib>
"""
WATCHDOG_OPTION = '<nvpair id="watchdog" name="stonith-watchdog-timeout" value="{}s"/>'
DUMMY_RESOURCE = '<primitive id="alone" class="ocf" provider="pacemaker" type="Dummy"/>'
CLAIM_TTL_S = 8
CLAIMED_RESOURCE = f"""\
<group id="claimed">
        <primitive id="mine" class="ocf" provider="assent" type="lock">
          <instance_attributes id="mine-options">
            <nvpair id="mine-lock" name="lock" value="service"/>
            <nvpair id="mine-ttl" name="ttl" value="{CLAIM_TTL_S}"/>
          </instance_attributes>
          <operations>
            <op id="mine-start" name="start" interval="0" timeout="90s"/>
            <op id="mine-look" name="monitor" interval="1s" timeout="20s"/>
          </operations>
        </primitive>
        {DUMMY_RESOURCE}
      </group>"""
# The same configuration as in doc/how-to/runbook.md.
MASTER_ADDRESS_RESOURCES = f"""\
<clone id="assent-masters">
        <primitive id="assent-master" class="ocf" provider="assent" type="master">
          <operations>
            <op id="assent-master-look" name="monitor" interval="2s" timeout="20s"/>
          </operations>
        </primitive>
      </clone>
      <primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="address-options">
          <nvpair id="address-ip" name="ip" value="{ADDRESS}"/>
        </instance_attributes>
      </primitive>"""
MASTER_ADDRESS_CONSTRAINT = """
      <rsc_location id="address-at-master" rsc="address">
        <rule id="not-there" score="-INFINITY" boolean-op="or">
          <expression id="unknown" attribute="assent-kv" operation="not_defined"/>
          <expression id="elsewhere" attribute="assent-kv" operation="eq" value="0"/>
        </rule>
      </rsc_location>
    """
DEVICE = """\
<primitive id="power" class="stonith" type="fence_legacy">
        <instance_attributes id="power-options">
          <nvpair id="power-hosts" name="pcmk_host_list" value="node1 node2"/>
        </instance_attributes>
      </primitive>"""
# Replaces fence_legacy, the only fence agent in Debian's pacemaker package. The script creates a
# file to request fencing from the test, and waits until the test creates a confirmation file.
AGENT = """#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#*=} ;; nodename=*) host=${line#*=} ;; esac
done
case $action in
    metadata) echo '<resource-agent name="fence_legacy">
        <parameters><parameter name="port"><content type="string"/></parameter></parameters>
        <actions><action name="off"/><action name="reboot"/>
        <action name="monitor"/><action name="metadata"/></actions></resource-agent>' ;;
    off | reboot)
        touch "/var/log/fence-$host"
        until [ -e "/var/log/fenced-$host" ]; do sleep 0.05; done
        rm "/var/log/fence-$host" "/var/log/fenced-$host" ;;
esac
"""


def pacemakerd(host):
    """Returns pacemakerd in a private PID namespace.

    pacemakerd finds its daemons by process name, so it must not see those of the other hosts.
    """
    return Process(
        f"pacemakerd of node {host.node}",
        host.namespaces,
        ["unshare", "--pid", "--ipc", "--fork", "--kill-child", "--mount-proc", "pacemakerd"],
        os.path.join(host.directory, "log/pacemakerd.log"),
        env={"PCMK_logfacility": "none", "PATH": host.build.search_path()},
    )


class Pacemaker:
    """Pacemaker on one host. Use it as a context manager while corosync is running.

    With `fencing`, the test must call power_off() to complete each fencing request. With
    `watchdog_s`, a node counts as fenced after that time, for which SBD must run on every host.
    """

    def __init__(self, host, fencing=False, at_master=False, claimed=False, watchdog_s=0):
        self.host = host
        for directory in DIRECTORIES:
            os.makedirs(os.path.join(host.directory, directory))
            shutil.chown(os.path.join(host.directory, directory), USER, GROUP)
        cib = os.path.join(host.directory, "lib/pacemaker/cib/cib.xml")
        with open(os.open(cib, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as file:
            file.write(
                CIB.format(
                    fencing=str(fencing or watchdog_s > 0).lower(),
                    options=WATCHDOG_OPTION.format(watchdog_s) if watchdog_s else "",
                    device=DEVICE if fencing else "",
                    resources=MASTER_ADDRESS_RESOURCES
                    if at_master
                    else CLAIMED_RESOURCE
                    if claimed
                    else DUMMY_RESOURCE,
                    constraints=MASTER_ADDRESS_CONSTRAINT if at_master else "",
                )
            )
        shutil.chown(cib, USER, GROUP)
        if fencing:
            agent = os.path.join(host.directory, "lib/agent")
            with open(
                os.open(agent, os.O_WRONLY | os.O_CREAT, 0o755), "w", encoding="ascii"
            ) as file:
                file.write(AGENT)
            host.run("mount", "--bind", "/var/lib/agent", "/usr/sbin/fence_legacy")
        if at_master or claimed:
            agents = os.path.join(host.directory, "lib/resource.d")
            shutil.copytree(AGENTS, agents)
            shutil.copytree(
                os.path.join(TOP, "integrations/pacemaker"), os.path.join(agents, "assent")
            )
            host.run("mount", "--bind", "/var/lib/resource.d", AGENTS)
        self.process = pacemakerd(host)

    def __enter__(self):
        self.process.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        """Kills the first process of the PID namespace, which kills all other processes in it."""
        if self.process.alive:
            with open(
                f"/proc/{self.process.pid}/task/{self.process.pid}/children", encoding="ascii"
            ) as children:
                os.kill(int(children.read()), signal.SIGKILL)
            self.process.wait_exit(20)

    def has_requested_fencing(self, host):
        """Returns whether this Pacemaker has requested that `host` be fenced."""
        return os.path.exists(os.path.join(self.host.directory, f"log/fence-node{host.node}"))

    def power_off(self, other):
        """Simulates powering off the host of the Pacemaker `other`, and confirms the fencing."""
        for process in (other.host.daemon, other.host.corosync):
            process.kill()
        other.kill()
        other.host.erase_watermarks()
        with contextlib.suppress(FileNotFoundError):
            os.unlink(other.host.namespaces.path(RESOURCE_STATE))
        shutil.rmtree(other.host.namespaces.path("/run/resource-agents"), ignore_errors=True)
        other.host.run("ip", "addr", "del", f"{ADDRESS}/24", "dev", "eth0", check=False)
        with open(
            os.path.join(self.host.directory, f"log/fenced-node{other.host.node}"),
            "w",
            encoding="ascii",
        ):
            pass

    def has_address(self):
        """Returns whether the host has the floating address. Reads /proc, so polling is cheap."""
        with open(f"/proc/{self.host.namespaces.pid}/net/fib_trie", encoding="ascii") as routes:
            return ADDRESS in routes.read()

    def resource_start_time(self):
        """Returns when the resource started on this host (time.time), or None if it is stopped."""
        try:
            return os.stat(self.host.namespaces.path(RESOURCE_STATE)).st_mtime
        except FileNotFoundError:
            return None


def wait_both_online(host):
    """Waits until Pacemaker on `host` reports both hosts as online and has no pending actions."""
    wait_for(
        lambda: "Online: [ node1 node2 ]" in host.run("crm_mon", "-1", check=False).stdout,
        30,
        "Pacemaker to report both hosts as online",
    )
    host.run("crm_resource", "--wait", timeout=30)
