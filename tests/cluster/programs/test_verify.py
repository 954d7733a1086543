"""Tests `assent-try verify` with correct applications and with planted bugs."""

import os
import shlex
import subprocess
import tempfile

import pytest

from assentcluster import Build
from assentcluster.build import PROGRAMS, TOP

pytestmark = pytest.mark.unprivileged


def verify(writes, *arguments):
    build = Build()
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(writes)
        return subprocess.run(
            [build.program("assent-try"), "verify", "--writes", file.name, *arguments],
            env=os.environ | build.python_environment(),
            capture_output=True,
            text=True,
            timeout=220,
            check=False,
        )


def make_command(bug):
    return ["/usr/bin/python3", f"{PROGRAMS}/faulty_storage.py", bug, "{dir}", "{socket}"]


@pytest.mark.parametrize(
    "bug, expected",
    [
        pytest.param("position", "the position of the same commit", marks=pytest.mark.ci),
        pytest.param("view", "a view has changed after freeze", marks=pytest.mark.ci),
        ("clock", "Look for the clock"),
        ("load", "let the load restore everything"),
        ("incompatible", "as the old one does"),
    ],
)
def test_planted_bug_is_found(bug, expected):
    old = ["--old", shlex.join(make_command("none"))] if bug == "incompatible" else []
    command = ["--group", "counters", *old, "--", *make_command(bug)]
    result = verify(b"a\nb\n?a\n", *command)
    assert result.returncode == 1 and expected in result.stdout, result.stdout + result.stderr


@pytest.mark.parametrize("language", ["sqlite", "cpp", "python"])
def test_correct_programs_pass(language):
    if language == "sqlite":
        writes, group, program = b"job {n}\nalways\n?all", "jobs", [Build().program("jobs")]
    elif language == "cpp":
        writes, group = b"a\n!b\nc d\n?all", "counters"
        program = [Build().program("assent-test-storage"), "{group}"]
    else:
        writes, group = b"\xef\xbb\xbfa={n}\r\n\r\nb{n}=x\r\n?a\r\n", "settings"
        program = ["/usr/bin/python3", f"{TOP}/examples/storage/settings.py"]
    result = verify(writes, "--group", group, "--", *program, "{dir}", "{socket}")
    assert result.returncode == 0 and "no digest" not in result.stdout, (
        result.stdout + result.stderr
    )


@pytest.mark.parametrize(
    "writes, expected",
    [
        (b"Bad {n}\nWorse", "no write has succeeded. The write 'Bad 1' has failed"),
        (b"a=b\n?\xff", "no query has succeeded"),
    ],
)
def test_requests_that_all_fail_are_reported(writes, expected):
    program = ["/usr/bin/python3", f"{TOP}/examples/storage/settings.py", "{dir}", "{socket}"]
    result = verify(writes, "--group", "settings", "--", *program)
    assert result.returncode == 65 and expected in result.stderr, result.stdout + result.stderr


@pytest.mark.ci
@pytest.mark.parametrize(
    "writes, arguments, expected",
    [
        (b"\n?a\n", ["--group", "g", "--", "true", "{dir}", "{socket}"], "has no write"),
        (b"a", ["--group", "g", "--", "true", "{socket}"], "must receive {dir}"),
        (b"a", ["--", "true", "{dir}", "{socket}"], "--group"),
        (b"a", ["--", "missing", "{dir}", "{socket}", "{group}"], "command not found"),
    ],
)
def test_mistakes_are_explained(writes, arguments, expected):
    result = verify(writes, *arguments)
    assert result.returncode == 64 and expected in result.stderr, result.stderr
