"""Runs documented shell commands in an installation, and compares their output."""

import pathlib
import re
import signal
import time

from .installation import ORDINARY_USER, TrialCluster

REPEAT_TIMEOUT_S = 30


def is_expected_output(output, expected):
    pieces = (re.escape(" ".join(piece.split())) for piece in expected.split("..."))
    return re.fullmatch(".*".join(pieces), " ".join(output.split())) is not None


class Shell:
    """A user at a shell, which keeps its directory and its variables between commands."""

    def __init__(self, installation):
        self.installation, self.cluster = installation, None
        self.directory = pathlib.Path(installation.home, "work")
        self.directory.mkdir()
        self.directory.chmod(0o777)
        self.variables = self.directory / ".variables"
        self.variables.touch()
        self.variables.chmod(0o666)

    def wrap_command(self, command):
        return "bash", "-c", f". {self.variables}; cd {self.directory}; exec 2>&1; {command}"

    def execute(self, argv):
        return self.installation.run(ORDINARY_USER, *argv, timeout=180)

    def run(self, command, expected, should_repeat):
        if re.match(r"assent-try($| --)", command):
            if self.cluster:
                self.stop_cluster()
            argv = self.wrap_command(f"exec {command}")
            self.cluster = TrialCluster(self.installation, ORDINARY_USER, *argv)
            assert is_expected_output(self.cluster.read_log(), expected), self.cluster.read_log()
            return
        argv = self.wrap_command(f"{command} && export -p >{self.variables}")
        deadline = time.monotonic() + (REPEAT_TIMEOUT_S if should_repeat else 0)
        while True:
            result = self.execute(argv)
            if result.returncode == 0 and is_expected_output(result.stdout, expected):
                break
            assert time.monotonic() < deadline, (
                f"$ {command}\nexited with {result.returncode} and printed:\n{result.stdout}\n"
                f"The document shows:\n{expected}"
            )
            time.sleep(0.1)
        print(f"$ {command}\n{result.stdout}")
        self.directory = pathlib.Path(re.search(r' PWD="(.*)"', self.variables.read_text())[1])

    def stop_cluster(self):
        self.cluster.stop(signal.SIGINT)
        self.installation.wait_until_no_process_is_left()
