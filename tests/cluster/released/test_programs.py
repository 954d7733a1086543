"""Builds and runs the programs and commands that 1.0.0-rc1 documents.

A failure means that a user's program would break. programs/README.md explains what to do.
"""

import hashlib
import pathlib
import socket
import subprocess
import tempfile
import tomllib

import pytest

from assentcluster import Build, Cluster, example
from assentcluster.build import TOP
from assentcluster.frozen import PROGRAMS, open_terminal
from assentcluster.frozen_names import describe_python_names, is_compatible, list_completions

RELEASE = PROGRAMS / "1.0.0-rc1"
# These structures have a field `size`, which lets a later release append fields.
EXTENSIBLE_STRUCTURES = {
    f"assent_{name}_t"
    for name in (
        "application_state change entry lock_info lock_options lock_state model_v1_data range "
        "reply state watched"
    ).split()
}
pytestmark = pytest.mark.ci


def read_table(path, separator):
    """Returns a dictionary with the two columns of a file, which may contain comments."""
    lines = [line for line in path.read_text().splitlines() if not line.startswith("#")]
    assert lines, f"{path} is empty"
    return dict(line.split(separator, 1) for line in lines)


# ---- The copies


def find_unapproved_changes(programs, news):
    """Returns a message for each file that differs from its checksum without a step in `news`."""
    expected = {}
    for path in programs.glob("*.sha256"):
        expected |= {line[66:]: line[:64] for line in path.read_text().splitlines()}
    problems = []
    for change in tomllib.loads((programs / "changes.toml").read_text()).get("change", []):
        step = " ".join(change["step"].split())
        if not step or step not in " ".join(news.split()):
            problems.append(f"{change['file']}: NEWS lacks the upgrade step {step!r}")
        expected[change["file"]] = change["sha256"]
    actual = {
        str(path.relative_to(programs)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in programs.glob("*/**/*")
        if path.is_file() and "__pycache__" not in path.parts
    }
    for name in sorted(expected | actual):
        if (checksum := actual.get(name, "deleted")) != expected.get(name):
            problems.append(f"{name}: changes.toml has no entry with the checksum {checksum}")
    return problems


@pytest.mark.unprivileged
def test_copies_change_only_by_upgrade_steps_in_news():
    problems = find_unapproved_changes(PROGRAMS, pathlib.Path(TOP, "NEWS").read_text())
    assert not problems, "\n".join([*problems, f"See {PROGRAMS}/README.md."])


@pytest.mark.unprivileged
def test_changed_copy_needs_checksum_and_step():
    old, new = (hashlib.sha256(text).hexdigest() for text in (b"old", b"new"))
    with tempfile.TemporaryDirectory() as directory:
        programs = pathlib.Path(directory)
        copy, changes = programs / "1.0/a.py", programs / "changes.toml"
        copy.parent.mkdir()
        changes.touch()
        (programs / "1.0.sha256").write_text(f"{old}  1.0/a.py\n")
        assert find_unapproved_changes(programs, ""), "a deleted copy was accepted"
        copy.write_text("old")
        assert not find_unapproved_changes(programs, "")
        copy.write_text("new")
        news = "* Rename a\n  to b."
        assert find_unapproved_changes(programs, news), "a change without an entry was accepted"
        changes.write_text(f'[[change]]\nfile="1.0/a.py"\nsha256="{new}"\nstep="Rename a to b."')
        assert not find_unapproved_changes(programs, news)
        assert find_unapproved_changes(programs, ""), "a step that NEWS lacks was accepted"
        (programs / "1.0/b.py").touch()
        assert find_unapproved_changes(programs, news), "an additional file was accepted"


# ---- The names


@pytest.mark.unprivileged
def test_python_names_accept_the_same_calls():
    example.python_binding(Build())
    current = describe_python_names()
    problems = [
        f"{name} was {old}, but is {current.get(name, 'missing')}"
        for name, old in read_table(RELEASE / "names/python.txt", " ").items()
        if not is_compatible(name, old, current.get(name))
    ]
    assert not problems, "\n".join(problems)


@pytest.mark.unprivileged
@pytest.mark.parametrize(
    "old, new, expected",
    [
        ("def(a, *, b=...)", "def(a=..., c=..., b=..., **d)", True),
        ("def(a, /, *b)", "def(c, /, *d)", True),
        ("def(a)", "def(b)", False),
        ("def(a, b)", "def(b, a)", False),
        ("def(a)", "def(a, b)", False),
        ("def(a=...)", "def(a)", False),
        ("def(a)", "def(*, a)", False),
        ("def(a)", "def(a, /)", False),
        ("def(*a)", "def(b=..., *a)", False),
        ("def()", "async def()", False),
        ("def()", "attribute", False),
        ("def()", None, False),
    ],
)
def test_comparison_of_signatures_allows_only_additions(old, new, expected):
    assert is_compatible("function", old, new) == expected


@pytest.mark.unprivileged
def test_cpp_names_compile():
    command = ["g++", "-std=c++23", "-fsyntax-only", f"-I{TOP}/include", RELEASE / "names/cpp.cc"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


@pytest.mark.unprivileged
def test_c_symbols_and_layouts_remain():
    """tests/abi/check_abi compares its records with the library, but they can be rewritten."""
    records = pathlib.Path(TOP, "tests/abi")
    for name in ("symbols", "cpg-symbols"):
        old = set((RELEASE / "names" / name).read_text().split())
        missing = old - set((records / name).read_text().split())
        assert old and not missing, f"tests/abi/{name} lacks {sorted(missing)}"
    current = read_table(records / "layout.txt", " ")
    for name, old in read_table(RELEASE / "names/layout.txt", " ").items():
        new = current.get(name)
        has_grown = new and name in EXTENSIBLE_STRUCTURES and int(new) > int(old)
        assert new == old or has_grown, f"{name} was {old}, but is {new}"


@pytest.mark.unprivileged
def test_assentctl_has_the_same_commands_and_options():
    old = read_table(RELEASE / "names/assentctl.txt", ":")
    offered = list_completions(Build().program("assentctl"), old)
    problems = [
        f"'{line}' no longer accepts {sorted(missing)}"
        for line, words in zip(old, offered, strict=True)
        if (missing := set(old[line].split()) - words)
    ]
    assert not problems, "\n".join(problems)


# ---- The transcripts, which contain the expected results. Several share an installation.


def find_free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


@pytest.mark.unprivileged
@pytest.mark.time_limit(480)
@pytest.mark.parametrize(
    "transcripts",
    [
        "rooms-cpp rooms-shell own-storage porting",
        "rooms-python rooms-shell rooms-http store operator",
    ],
    ids=lambda transcripts: transcripts.replace(" ", "+"),
)
def test_on_trial_cluster(transcripts):
    with open_terminal(RELEASE) as terminal:
        terminal.installation.env["PORT"] = str(find_free_port())
        for name in transcripts.split():
            terminal.follow(name)
        assert terminal.cluster.process.poll() is None, terminal.cluster.read_log()


@pytest.mark.time_limit(480)
@pytest.mark.parametrize(
    "transcripts",
    ["examples etcd", "upgrade manual"],
    ids=lambda transcripts: transcripts.replace(" ", "+"),
)
def test_on_hosts(transcripts):
    with Cluster() as cluster, open_terminal(RELEASE, cluster) as terminal:
        cluster.start()
        for name in transcripts.split():
            terminal.follow(name)
        assert all(host.daemon.alive for host in cluster)
