"""Controls long-running programs on the hosts by their PIDs."""

import os
import pathlib
import signal
import subprocess
import sys
import time

from .wait import wait_for


class Process:
    """One program, such as corosync or assentd, on one host.

    `argv` is read at every start, and the output is appended to the file `log`. With `pipe_stdin`,
    send_line() writes to the standard input, which is otherwise /dev/null.
    """

    def __init__(self, name, namespaces, argv, log, env=None, pipe_stdin=False):
        self.name = name
        self.argv = argv
        self.log = log
        self.env = env
        self.pipe_stdin = pipe_stdin
        self._namespaces = namespaces
        self._running = None

    @property
    def pid(self):
        return self._running.pid if self._running else None

    @property
    def alive(self):
        return self._running is not None and self._running.poll() is None

    @property
    def exit_code(self):
        """Returns the last exit code, the negated signal number, or None while the process runs."""
        return self._running.poll() if self._running else None

    def start(self):
        if self.alive:
            raise RuntimeError(f"{self.name} is already running")
        env = dict(os.environ, **(self.env or {}))
        with open(self.log, "ab") as log:
            log.write(os.fsencode(f"---- {time.strftime('%T')} start: {' '.join(self.argv)}\n"))
            log.flush()
            self._running = subprocess.Popen(
                self._namespaces.command(self.argv),
                stdout=log,
                stderr=log,
                stdin=subprocess.PIPE if self.pipe_stdin else subprocess.DEVNULL,
                start_new_session=True,
                env=env,
            )

    def send_line(self, line):
        """Writes a line to the standard input of the process."""
        self._running.stdin.write(f"{line}\n".encode())
        self._running.stdin.flush()

    def signal(self, number):
        self._running.send_signal(number)

    def has_handler(self, number):
        """Returns whether the process has installed a handler for the signal `number`.

        A process that has only just started has no handler, so the signal would kill it.
        """
        try:
            with open(f"/proc/{self.pid}/status") as status:
                caught = next(line.split()[1] for line in status if line.startswith("SigCgt:"))
        except (OSError, StopIteration):
            return False
        return bool(int(caught, 16) >> (number - 1) & 1)

    def kill(self):
        """Sends SIGKILL and waits for the exit. Returns the time of the signal (time.monotonic)."""
        moment = time.monotonic()
        if self.alive:
            self.signal(signal.SIGKILL)
            self._running.wait(20)
        return moment

    def stop(self, limit=30):
        """Sends SIGTERM, waits for the process to exit, and returns the exit code."""
        if self.alive:
            self.signal(signal.SIGTERM)
        return self.wait_exit(limit)

    def wait_exit(self, limit):
        """Waits up to `limit` seconds for the process to exit, and returns the exit code."""
        wait_for(lambda: not self.alive, limit, f"{self.name} to exit")
        return self.exit_code

    def pause(self):
        """Sends SIGSTOP and waits until all threads have stopped."""
        self.signal(signal.SIGSTOP)
        wait_for(lambda: set(self._states()) == {"T"}, 30, f"{self.name} to be stopped")

    def resume(self):
        self.signal(signal.SIGCONT)

    def _read_stat(self, path="stat"):
        """Returns the fields of a stat file from the state onwards; see proc(5)."""
        with open(f"/proc/{self.pid}/{path}") as stat:
            return stat.read().rsplit(")", 1)[1].split()

    def _states(self):
        for task in os.listdir(f"/proc/{self.pid}/task"):
            try:
                yield self._read_stat(f"task/{task}/stat")[0]
            except (FileNotFoundError, ProcessLookupError):
                pass  # An idle thread has exited.

    def cpu_s(self):
        """Returns the CPU time of the running process in seconds."""
        fields = self._read_stat()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def main_thread_cpu_ns(self):
        """Returns the CPU time of the main thread in nanoseconds."""
        with open(f"/proc/{self.pid}/schedstat") as schedstat:
            return int(schedstat.read().split()[0])

    def is_main_thread_runnable(self):
        """Returns whether the main thread is running or waiting for a core."""
        return self._read_stat()[0] == "R"

    def log_tail(self, lines=40):
        """Returns the last lines of the log, without corosync's KNET messages."""
        try:
            with open(self.log, errors="replace") as log:
                return [line for line in log if "[KNET" not in line][-lines:]
        except OSError:
            return []


class ProcessGroup:
    """
    Starts programs on the hosts and kills them on exit. Nest its `with` in that of the cluster.
    """

    def __init__(self):
        self.processes = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()

    def start(self, host, *argv):
        process = Process(
            f"{argv[1:]} on node {host.node}",
            host.namespaces,
            list(argv),
            f"{host.directory}/log/run{len(self.processes)}.log",
            env=dict(host.build.python_environment(), PATH=host.build.search_path()),
        )
        self.processes.append(process)
        process.start()
        return process

    def python(self, host, program, *arguments):
        path = pathlib.Path(host.directory, f"run{len(self.processes)}.py")
        path.write_text(program)
        return self.start(host, sys.executable, str(path), *arguments)

    def ctl(self, host, *arguments):
        return self.start(host, host.build.program("assentctl"), *arguments)


def output_lines(process):
    return [line.strip() for line in process.log_tail(10_000) if not line.startswith("----")]


def start_piped(host, *argv):
    return subprocess.Popen(
        host.namespaces.command(argv),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        env={"PATH": host.build.search_path()},
    )
