"""Turns a host of a test cluster into a virtual machine with its own kernel, clocks and disk."""

import json
import os
import shlex
import signal
import socket

from .guest_image import write_image
from .process import Process
from .raw_session import SOCKET
from .wait import wait_for

# The guest's address on a private link to its host, which no fault of the switch affects.
CONTROL_ADDRESS = "192.168.77.2"
SHELL_PORT, DAEMON_PORT, MONITOR_PORT = 5501, 5502, 5503
# The limit for any step in the guest, in seconds. It is generous because the CPU is emulated.
DEADLINE_S = 180
# mkfs.xfs requires 300 MB. The file is sparse.
DISK_BYTES = 1 << 30

HOST_SCRIPT = """\
ip address flush eth0
ip link add br0 type bridge stp_state 0 forward_delay 0
ip tuntap add tap0 mode tap
ip tuntap add tap1 mode tap
for port in eth0 tap0; do ip link set $port master br0; done
ip address add 192.168.77.1/24 dev tap1
for device in br0 tap0 tap1; do ip link set $device addrgenmode none up; done"""

GUEST_SCRIPT = """\
mkdir /host /disk
mount -t 9p -o ro,cache=loose,msize=512000 root /host
mount -t proc proc /host/proc
mount -t sysfs sysfs /host/sys
mount -t devtmpfs devtmpfs /host/dev
mkdir /host/dev/shm
mount -t tmpfs -o mode=1777 tmpfs /host/dev/shm
mount -t tmpfs -o mode=755 tmpfs /host/run
mkdir /host/run/assent
mount -t 9p log /host/var/log
mount -t {file_system} /host/dev/vda /disk
[ -e /disk/assent ] || {{ cp -a /host/var/lib/* /disk; sync; }}
mount --move /disk /host/var/lib
hostname node{node}
ip address add {address}/24 dev eth0
ip address add {control_address}/24 dev eth1
for device in lo eth0 eth1; do ip link set $device up; done
export PATH=/usr/sbin:/usr/bin:/bin
chroot /host sh -c '
    socat TCP-LISTEN:{daemon_port},fork,nodelay UNIX-CONNECT:{socket} &
    socat TCP-LISTEN:{shell_port},fork EXEC:sh,nofork,stderr'
"""


class Guest:
    """A QEMU machine that takes over the address of `host`. Nest its `with` in that of the cluster.

    The guest's root directory is a read-only view of the host's, so it has the same programs and
    configuration. /var/log is shared with the host. /var/lib is a virtual disk with the given file
    system, and starts as a copy of the host's directory.

    While assentd runs in the guest, the host's Unix socket leads to it. Host.ctl() and Load
    therefore work as usual, and their programs are not affected by the guest's faults.
    """

    def __init__(self, host, file_system="ext4"):
        self.host = host
        disk, image = f"{host.directory}/disk", f"{host.directory}/initrd"
        self._files = (disk, image)
        with open(disk, "wb") as file:
            file.truncate(DISK_BYTES)
        host.run(f"mkfs.{file_system}", "-q", disk, timeout=DEADLINE_S)
        host.run("sh", "-ec", HOST_SCRIPT)
        script = GUEST_SCRIPT.format(
            node=host.node,
            address=host.address,
            file_system=file_system,
            control_address=CONTROL_ADDRESS,
            shell_port=SHELL_PORT,
            daemon_port=DAEMON_PORT,
            socket=SOCKET,
        )
        options = [
            # KVM is not used, because a nested hypervisor may offer a /dev/kvm that does not work.
            ("-accel", "tcg"),
            # The default model lacks SSE 4.2, which a module of the file systems requires.
            ("-cpu", "Nehalem"),
            ("-m", "1G"),
            ("-display", "none"),
            ("-serial", "stdio"),
            ("-qmp", f"tcp:127.0.0.1:{MONITOR_PORT},server=on,wait=off"),
            ("-kernel", str(write_image(image, script))),
            ("-initrd", image),
            ("-append", "console=ttyS0 quiet panic=-1 mitigations=off"),
            # This machine stays up during the guest's power cuts, so QEMU need not sync the file.
            ("-drive", f"file={disk},format=raw,if=virtio,cache=unsafe"),
            (
                "-virtfs",
                "local,mount_tag=root,path=/,security_model=none,multidevs=remap,readonly=on",
            ),
            ("-virtfs", "local,mount_tag=log,path=/var/log,security_model=none"),
            ("-nic", f"tap,ifname=tap0,script=no,model=virtio,mac=52:54:00:00:00:{host.node:02x}"),
            ("-nic", "tap,ifname=tap1,script=no,model=virtio"),
            # The watchdog is inactive until a program opens it. A reset makes QEMU exit.
            ("-device", "i6300esb"),
        ]
        self._qemu = self._define_process(
            "qemu-system-x86_64", "-nodefaults", "-no-reboot", *sum(options, ())
        )
        self._relay = self._define_process(
            "socat",
            f"UNIX-LISTEN:{SOCKET},fork,unlink-early",
            f"TCP:{CONTROL_ADDRESS}:{DAEMON_PORT},nodelay",
        )

    def _define_process(self, *argv):
        log = f"{self.host.directory}/log/{argv[0]}.log"
        return Process(f"{argv[0]} of node {self.host.node}", self.host.namespaces, list(argv), log)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.cut_power()
        for path in self._files:
            os.unlink(path)
        if kind:
            print(f"==== {self._qemu.name}, {self._qemu.log}\n", *self._qemu.log_tail(10), sep="")

    def boot(self):
        """Starts the machine, and waits until it accepts commands."""

        def is_up():
            assert self._qemu.alive, f"{self._qemu.name} exited with code {self._qemu.exit_code}"
            return self.run("echo up")

        self._qemu.start()
        wait_for(is_up, DEADLINE_S, f"node {self.host.node} to boot", interval=0.2)

    @property
    def is_powered(self):
        """Returns False after a power cut or a reset."""
        return self._qemu.alive

    def cut_power(self):
        """Kills QEMU, so that all data that the guest has not written to its disk is lost."""
        self._qemu.kill()
        if self._relay.alive:
            # The relay has one child for each connection.
            os.killpg(self._relay.pid, signal.SIGKILL)
            self._relay.wait_exit(20)
            wait_for(lambda: not self.host.find_processes("socat"), 20, "the relay to exit")

    def pause(self):
        """Stops the machine together with its clocks, as a hypervisor does for a snapshot."""
        self._command_qemu("stop")

    def resume(self):
        self._command_qemu("cont")

    def _command_qemu(self, command):
        with self._connect("127.0.0.1", MONITOR_PORT) as monitor, monitor.makefile() as lines:
            replies = (m for m in map(json.loads, lines) if "return" in m or "error" in m)
            for name in ("qmp_capabilities", command):
                monitor.sendall(json.dumps({"execute": name}).encode())
                reply = next(replies)
                assert "return" in reply, f"QEMU refused the command {name}: {reply}"

    def _connect(self, address, port):
        connection = self.host.namespaces.socket()
        connection.settimeout(DEADLINE_S)
        connection.connect((address, port))
        return connection

    def connect_daemon(self):
        """Returns a blocking connection to assentd's Unix socket. The caller must close it.

        Data that is sent during a pause waits at the guest's network interface.
        """
        connection = self._connect(CONTROL_ADDRESS, DAEMON_PORT)
        # With a timeout, raw_session's MSG_WAITALL would return incomplete frames.
        connection.settimeout(None)
        return connection

    def run(self, script):
        """Runs a shell script in the guest, and returns its output, including the standard error.

        Raises ChildProcessError, which wait_for() retries, if the script fails.
        """
        with self._connect(CONTROL_ADDRESS, SHELL_PORT) as shell, shell.makefile() as reply:
            shell.sendall(f'sh -ec {shlex.quote(script)} </dev/null; echo " $?"\n'.encode())
            shell.shutdown(socket.SHUT_WR)
            output, _, code = reply.read().rpartition(" ")
        if code != "0\n":
            raise ChildProcessError(
                f"node{self.host.node}# {script}: exit {code.strip()}: {output}"
            )
        return output

    def start(self, process):
        """Starts the program of one of the host's Process objects in the guest, with the same log.

        Returns the PID in the guest. The Process object does not control the program.
        """
        log = f"/var/log/{os.path.basename(process.log)}"
        return int(self.run(f"{shlex.join(process.argv)} >>{log} 2>&1 & echo $!"))

    def start_services(self, peers=()):
        """Starts corosync and assentd in the guest and on the hosts `peers`.

        Returns when all of them can write.
        """
        for peer in peers:
            peer.corosync.start()
        self.start(self.host.corosync)
        wait_for(
            lambda: self.run("corosync-cmapctl runtime.members").count("joined") > len(peers),
            DEADLINE_S,
            "corosync to form a ring of all hosts",
            interval=0.5,
        )
        for peer in peers:
            peer.daemon.start()
        pid = self.start(self.host.daemon)
        self._relay.start()

        def can_all_write():
            assert str(pid) in self.run("ls /proc").split(), "assentd has exited in the guest"
            return all(host.status(10)["can_write"] for host in (self.host, *peers))

        wait_for(can_all_write, DEADLINE_S, "all nodes to accept writes", interval=0.5)
