"""A claim holder for the claims nemesis.

It writes to the file server with its fencing number until the server replies "end" or "refused".

usage: claim_holder.py SERVER RUN plain|ignore-term|detached
           Runs as the command of `assentctl lock`.
       claim_holder.py SERVER RUN claim ASSENTCTL...
           Starts the given assentctl command and writes for as long as that command runs.
"""

import os
import signal
import socket
import sys
import time

PAUSE_S = 0.03


def write(server, run, number, is_held=lambda: True):
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        connection.connect(server)
        while is_held():
            connection.send(f"{run} {number} {os.getpid()} {time.monotonic()}".encode())
            if connection.recv(16) != b"ok":
                return
            time.sleep(PAUSE_S)


def run_under_lock(server, run, mode):
    """Writes as the command of `assentctl lock`.

    In the modes "ignore-term" and "detached", the writer ignores SIGTERM. In the mode "detached",
    it also runs as a child process in a new session.
    """
    if mode != "plain":
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
    if mode == "detached":
        if os.fork():
            os.wait()
            return 0
        os.setsid()
    write(server, run, int(os.environ["ASSENT_FENCING_NUMBER"]))
    return 0


def run_with_claim(server, run, argv):
    """Runs `assentctl lock` and writes while it runs. Returns its shell-style exit code."""
    read_fd, write_fd = os.pipe()
    pid = os.posix_spawnp(
        "setpriv",
        ["setpriv", "--pdeathsig", "KILL", *argv],
        os.environ,
        file_actions=[(os.POSIX_SPAWN_DUP2, write_fd, 1)],
    )
    os.close(write_fd)
    signal.signal(signal.SIGTERM, lambda *_: os.kill(pid, signal.SIGTERM))
    number = os.read(read_fd, 32)
    if number:
        write(
            server,
            run,
            int(number),
            lambda: not os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT),
        )
        os.kill(pid, signal.SIGTERM)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(
        run_with_claim(*sys.argv[1:3], sys.argv[4:])
        if sys.argv[3] == "claim"
        else run_under_lock(*sys.argv[1:])
    )
