#!/usr/bin/python3 -B
"""Tests of the scripts on which ./check and ./demo rely."""

import glob
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
import unittest

TOP = os.path.realpath(os.path.join(os.path.dirname(__file__), "..", ".."))
NOISE = "".join(f"unrelated line {number}\n" for number in range(200))


def run(*argv, **options):
    return subprocess.run(
        argv,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
        check=False,
        **options,
    )


def read(path):
    with open(os.path.join(TOP, path), encoding="utf-8") as file:
        return file.read()


def summarize(log):
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(log)
        file.flush()
        return run(f"{TOP}/tools/summarize-failure", file.name).stdout.splitlines()


class Layers(unittest.TestCase):
    def is_allowed(self, source, header):
        with tempfile.TemporaryDirectory() as top:
            for path, text in (
                ("tools/layers", read("tools/layers")),
                (f"src/{header}", ""),
                (f"src/{source}", f'#include "{header}"\n'),
            ):
                os.makedirs(os.path.dirname(f"{top}/{path}"), exist_ok=True)
                with open(f"{top}/{path}", "w", encoding="utf-8") as file:
                    file.write(text)
            result = run(sys.executable, f"{top}/tools/layers")
        self.assertNotIn("Traceback", result.stdout)
        return result.returncode == 0

    def test_includes_point_downwards(self):
        self.assertTrue(self.is_allowed("consensus/wire/a.cc", "consensus/core/b.h"))
        self.assertFalse(self.is_allowed("consensus/core/a.cc", "consensus/wire/b.h"))
        self.assertFalse(self.is_allowed("consensus/core/a.cc", "common/base/b.h"))
        self.assertFalse(self.is_allowed("daemon/new/a.cc", "common/base/b.h"))
        self.assertFalse(self.is_allowed("corosync/a.cc", "corosync/../daemon/kv/b.h"))

    def test_optional_parts_are_separate(self):
        self.assertFalse(self.is_allowed("etcd/api/a.cc", "consensus/wire/b.h"))
        self.assertFalse(self.is_allowed("machine/gateway/a.cc", "etcd/http/b.h"))
        self.assertFalse(self.is_allowed("admin/assentctl/a.cc", "machine/calls/b.h"))
        self.assertFalse(self.is_allowed("admin/assentctl/a.cc", "admin/assentctl/machine/b.h"))
        self.assertTrue(self.is_allowed("admin/assentctl/machine/a.cc", "machine/calls/b.h"))


class DocumentedPaths(unittest.TestCase):
    def is_accepted(self, page, text):
        with tempfile.TemporaryDirectory() as top:
            for path, content in (("src/core/vote.cc", ""), (page, text)):
                os.makedirs(os.path.dirname(f"{top}/{path}"), exist_ok=True)
                with open(f"{top}/{path}", "w", encoding="utf-8") as file:
                    file.write(content)
            result = run(f"{TOP}/tools/check-paths", top)
        self.assertNotIn("Traceback", result.stdout)
        return result.returncode == 0

    def test_full_path_must_exist(self):
        self.assertTrue(self.is_accepted("doc/a.md", "See src/core/, or src/core/*.cc."))
        self.assertTrue(self.is_accepted("man/a.8", ".Pa /usr/src/linux"))
        self.assertFalse(self.is_accepted("man/a.8", ".Pa src/core/tally.cc"))

    def test_file_name_must_exist_only_in_pages_for_contributors(self):
        self.assertTrue(self.is_accepted("doc/internals/a.md", "`core/vote.cc`"))
        self.assertFalse(self.is_accepted("doc/internals/a.md", "`tally.cc`"))
        self.assertTrue(self.is_accepted("doc/tutorials/a.md", "`tally.cc`"))

    def test_commit_is_refused(self):
        self.assertFalse(self.is_accepted("README.md", "Build commit\n81347a87."))


class FailureSummary(unittest.TestCase):
    def test_googletest_assertion_comes_first(self):
        lines = summarize(
            f"[ RUN      ] A.Passes\n{NOISE}[       OK ] A.Passes (0 ms)\n"
            "[ RUN      ] A.Fails\nopened the ledger\n"
            "file.cc:7: Failure\nExpected: 1\n"
            f"[  FAILED  ] A.Fails (0 ms)\n{NOISE}"
        )
        self.assertEqual(lines[:3], ["FAIL A.Fails", "    file.cc:7: Failure", "    Expected: 1"])
        self.assertIn("opened the ledger", lines[-1])
        self.assertNotIn("unrelated", "".join(lines))

    def test_crashed_googletest_case_is_named(self):
        lines = summarize("[ RUN      ] A.Crashes\nterminate called after throwing\n")
        self.assertEqual(lines[0], "FAIL A.Crashes (did not finish)")

    def test_unittest_assertion_comes_first(self):
        program = (
            "import unittest\nclass A(unittest.TestCase):\n"
            "    def test_it(self): self.assertEqual(1, 2)\nunittest.main()"
        )
        lines = summarize(NOISE + run(sys.executable, "-c", program).stdout)
        self.assertEqual(lines[1], "    AssertionError: 1 != 2")

    def test_unknown_format_shows_the_end_of_the_log(self):
        lines = summarize(f"{NOISE}2 scenarios failed\nFAIL scenario_test (exit status: 1)\n")
        self.assertIn("2 scenarios failed", lines)

    def test_first_compiler_error_comes_first(self):
        lines = summarize(f"{NOISE}a.cc:1:1: error: expected ';'\n{NOISE}")
        self.assertIn("error: expected", lines[0])

    def test_stage_that_never_started_is_a_failure(self):
        with tempfile.TemporaryDirectory() as logs:
            result = run(f"{TOP}/tools/report-stage", logs, "unit")
        self.assertEqual(result.returncode, 1)
        self.assertIn("ended before the stage unit", result.stdout)


class ClusterTestRunner(unittest.TestCase):
    def run_tests(self, source, ci=""):
        """Runs pytest with the cluster tests' configuration on one file of tests."""
        with tempfile.TemporaryDirectory() as directory:
            for name in ("conftest.py", "pytest.ini"):
                shutil.copy(f"{TOP}/tests/cluster/{name}", directory)
            os.symlink(f"{TOP}/tests/cluster/assentcluster", f"{directory}/assentcluster")
            with open(f"{directory}/test_sample.py", "w", encoding="utf-8") as file:
                file.write("import os, signal, pytest; pytestmark = pytest.mark.unprivileged\n")
                file.write(textwrap.dedent(source))
            return run(sys.executable, "-Bm", "pytest", directory, env=dict(os.environ, CI=ci))

    def test_assertion_precedes_a_bounded_amount_of_output(self):
        result = self.run_tests(
            """
            def test_fails():
                print("log line\\n" * 200)
                assert 1 == 2, "the values differ"
            """
        )
        lines = summarize(NOISE + result.stdout)
        self.assertEqual(result.returncode, 1)
        self.assertEqual(lines[:2], ["FAIL test_fails", "    AssertionError: the values differ"])
        self.assertIn("test_sample.py:5: assert 1 == 2", "".join(lines))
        self.assertIn("    log line", lines)
        self.assertTrue(lines[-1].startswith("again: "), lines[-1])
        self.assertLess(len(lines), 40)

    def test_skipped_test_fails_only_in_ci(self):
        source = """
            def test_skips():
                pytest.skip("no such device")
            """
        result = self.run_tests(source)
        self.assertEqual(result.returncode, 0)
        self.assertIn("skip test_skips: no such device", result.stdout)
        self.assertEqual(self.run_tests(source, ci="true").returncode, 1)

    def test_only_the_known_fault_is_an_expected_failure(self):
        source = """
            from assentcluster import KnownFault

            pytestmark = [
                pytest.mark.unprivileged,
                pytest.mark.xfail(strict=True, raises=KnownFault, reason="not fixed yet"),
            ]

            def test_meets_the_fault():
                raise KnownFault

            def test_fails_otherwise():
                assert False

            def test_no_longer_meets_the_fault():
                pass
            """
        result = self.run_tests(source, ci="true")
        self.assertIn("\nxfail test_meets_the_fault: not fixed yet\n", result.stdout)
        self.assertIn("\n0 passed, 2 failed, 0 skipped\n", result.stdout)

    def test_killed_or_hanging_test_does_not_affect_the_next_test(self):
        result = self.run_tests(
            """
            def test_is_killed():
                os.kill(os.getpid(), signal.SIGKILL)

            @pytest.mark.time_limit(2)
            def test_hangs():
                signal.pause()

            def test_changes_the_environment():
                os.environ["LEAKED"] = "yes"

            def test_has_the_original_environment():
                assert "LEAKED" not in os.environ
            """
        )
        self.assertIn("exited with status -9", result.stdout)
        self.assertIn("exceeded its time limit", result.stdout)
        self.assertIn("\n2 passed, 2 failed, 0 skipped\n", result.stdout)


@unittest.skipUnless(run("sh", "-c", "dpkg-query -W dpkg").returncode == 0, "requires dpkg")
class RestrictedPrograms(unittest.TestCase):
    def test_only_programs_of_the_check_packages_are_found(self):
        with tempfile.TemporaryDirectory() as directory:
            shutil.copy(f"{TOP}/tools/restrict-programs", directory)
            with open(f"{directory}/install-deps", "w", encoding="utf-8") as installer:
                installer.write("#!/bin/sh\necho python3\n")
            os.chmod(f"{directory}/install-deps", 0o755)
            script = "python3 -c '' && awk 'BEGIN {}' && make --version"
            result = run(
                f"{directory}/restrict-programs",
                "sh",
                "-c",
                script,
                env=dict(os.environ, ASSENT_PROGRAM_LINKS=f"{directory}/links"),
            )
        self.assertEqual(result.returncode, 127, result.stdout)
        self.assertIn("make: not found", result.stdout)


class OtherMachines(unittest.TestCase):
    """Differences from Debian 12 are failures only in CI."""

    def setUp(self):
        self.directory = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, self.directory)

    def add_program(self, name, script):
        with open(f"{self.directory}/{name}", "w", encoding="utf-8") as program:
            program.write(f"#!/bin/sh\n{script}\n")
        os.chmod(program.name, 0o755)

    def run_tool(self, name, *arguments, ci=""):
        return run(
            f"{TOP}/tools/{name}",
            *arguments,
            env=dict(os.environ, CI=ci, PATH=f"{self.directory}:{os.environ['PATH']}"),
        )

    def test_only_the_reference_formatter_can_fail_for_a_user(self):
        command = ("run-linter", "clang-format", "false")
        self.add_program("clang-format", "echo clang-format version 19.1.7")
        self.assertEqual(self.run_tool(*command).returncode, 0)
        self.assertIn("skip clang-format: clang-format 19.1.7", self.run_tool(*command).stdout)
        self.assertEqual(self.run_tool(*command, ci="true").returncode, 1)
        self.add_program("clang-format", "echo clang-format version 14.0.6")
        self.assertEqual(self.run_tool(*command).returncode, 1)

    def test_machine_without_dpkg_runs_the_checks(self):
        self.add_program("dpkg-query", "exit 127")
        self.add_program("local-program", "exit 0")
        self.assertEqual(self.run_tool("install-deps", "check").returncode, 0)
        self.assertEqual(self.run_tool("install-deps", "check", ci="true").returncode, 1)
        self.assertEqual(self.run_tool("restrict-programs", "local-program").returncode, 0)

    @unittest.skipUnless(shutil.which("apt-get"), "requires apt")
    def test_demo_refuses_a_system_that_lacks_a_dependency_in_one_sentence(self):
        # As on Ubuntu 22.04, RocksDB is too old and msgpack's package has another name.
        versions = dict.fromkeys(self.run_tool("install-deps", "--list", "demo").stdout.split(), 99)
        versions["librocksdb-dev"] = "6.11.4-3"
        del versions["libmsgpack-cxx-dev"]
        stanza = (
            "Package: {}\nVersion: {}\nArchitecture: all\nMaintainer: -\nDescription: -\n{}\n\n"
        )
        root = pathlib.Path(self.directory)
        for directory in ("etc/apt/apt.conf.d", "var/lib/apt/lists", "var/cache/apt/archives"):
            (root / directory).mkdir(parents=True)
        (root / "Packages").write_text(
            "".join(stanza.format(*item, "Filename: none\nSize: 1") for item in versions.items())
        )
        (root / "status").write_text(stanza.format("dpkg", 1, "Status: install ok installed"))
        (root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] file:{root} ./\n")
        (root / "apt.conf").write_text(f'Dir "{root}";\nDir::State::status "{root}/status";\n')
        environment = dict(
            os.environ, APT_CONFIG=f"{root}/apt.conf", DPKG_ADMINDIR=root, TMPDIR=root
        )
        self.assertEqual(run("apt-get", "update", env=environment).returncode, 0)

        result = run(f"{TOP}/demo", env=environment)
        self.assertRegex(
            result.stdout,
            r"\Aassent cannot be built on .*, because its package sources lack "
            r"librocksdb-dev \(>= 7.8\) and libmsgpack-cxx-dev; use .*\.\n\Z",
        )
        self.assertEqual(result.returncode, 69)

    @unittest.skipUnless(shutil.which("clang++-22"), "requires clang, which has every target")
    def test_configure_refuses_32_bit_and_big_endian_systems(self):
        # configure refuses a source directory that has been configured, so it gets another one.
        source = pathlib.Path(self.directory)
        (source / "src/consensus/core").mkdir(parents=True)
        (source / "src/consensus/core/replica.h").touch()
        shutil.copytree(f"{TOP}/build-aux", source / "build-aux")
        shutil.copy(f"{TOP}/configure", source)
        for target in ("arm-linux-gnueabihf", "s390x-linux-gnu"):
            result = run("./configure", f"CXX=clang++-22 --target={target}", cwd=source)
            self.assertIn("error: assent needs a 64-bit little-endian system", result.stdout)
            self.assertEqual(result.returncode, 1)

    @unittest.skipUnless(shutil.which("autoconf") and shutil.which("g++"), "needs autoconf and g++")
    def test_build_tolerates_broken_clang_unwritable_cache_and_linked_directory(self):
        self.add_program("clang++-22", "exit 1")
        result = run(
            "sh",
            "-ec",
            r"""
            mkdir -p project/tools deeply/nested
            ln -s deeply/nested link
            cp "$0" project/tools
            cd project
            printf '%s\n' 'AC_INIT(a, 1)' AC_PROG_CXX 'AC_CONFIG_FILES(Makefile)' AC_OUTPUT \
                >configure.ac
            echo 'all: ; @CXX@ -c @srcdir@/a.cc' >Makefile.in
            touch a.cc
            autoconf
            tools/make-in -C ../link/build demo
            """,
            f"{TOP}/tools/make-in",
            cwd=self.directory,
            env={"HOME": "/proc/absent", "PATH": f"{self.directory}:{os.environ['PATH']}"},
        )
        self.assertTrue(os.path.exists(f"{self.directory}/link/build/a.o"), result.stdout)
        self.assertNotIn("error", result.stdout)

    def test_compiler_warning_fails_only_in_ci_and_is_in_the_last_lines(self):
        warning = "a.cc:1:1: warning: unused variable [-Wunused-variable]"
        with open(f"{self.directory}/build.log", "w", encoding="utf-8") as log:
            log.write(f"{NOISE}{warning}\n{NOISE}")
        for ci, exit_code in (("", 0), ("true", 1)):
            stage = self.run_tool("report-stage", self.directory, "build", "0", "1", ci=ci)
            self.assertIn(warning, stage.stdout)
            totals = self.run_tool("report-stage", self.directory, "build", ci=ci)
            self.assertEqual(totals.returncode, exit_code)
        self.assertIn(warning, totals.stdout)


class Commands(unittest.TestCase):
    def test_help_lists_exactly_the_defined_stages(self):
        stages = run(f"{TOP}/check", "--help").stdout.partition("Stages of")[2]
        defined = re.findall(r"(?m)^stage_(\S+)\(\)", read("tests/stages.sh"))
        self.assertEqual(re.findall(r"(?m)^[ *] (\S+)", stages), defined)

    def test_program_receives_the_arguments_and_determines_the_exit_code(self):
        for program, name in (("check", "upgrade"), ("bench/bench", "peers")):
            result = run(f"{TOP}/{program}", name, "--typo", env=dict(os.environ, ASSENT_BUILD="."))
            self.assertEqual(result.returncode, 2)
            self.assertIn("unrecognized arguments: --typo", result.stdout)

    def test_unknown_name_or_unexpected_argument_is_a_usage_error(self):
        for command in ("check typo", "check man typo", "check search", "bench/bench typo"):
            self.assertEqual(run(*f"./{command}".split(), cwd=TOP).returncode, 64, command)


class Statements(unittest.TestCase):
    def test_messages_recommend_only_existing_commands(self):
        commands = set(re.findall(r'\{"([a-z -]+)", "', read("src/admin/assentctl/table.cc")))
        parents = {command.split()[0] for command in commands if " " in command}
        recommended = set()
        for path in glob.glob("src/**/*.cc", root_dir=TOP, recursive=True):
            code = re.sub(r'"\s+"', "", read(path))
            pattern = r"'assentctl (?:-g \S+ )?([a-z][a-z-]*)( [a-z][a-z-]*)?"
            for first, second in re.findall(pattern, code):
                recommended.add(first + second if first in parents else first)
        self.assertIn("repair replica", recommended)
        self.assertEqual(recommended - commands, set())

    def test_documented_number_of_simulated_clusters_is_what_check_runs(self):
        total = sum(map(int, re.findall(r"(?m)^\d+", read("tests/sim/campaigns"))))
        stated = re.findall(r"([\d,]+)\s+simulated clusters", read("tests/stages.sh"))
        self.assertEqual(stated, [f"{total:,}"])

    def test_package_brings_every_program_that_the_runbook_calls(self):
        # Pacemaker's tools are only suggested, because their sections assume an existing Pacemaker.
        packages = {
            "corosync-cfgtool": "corosync",
            "corosync-cmapctl": "corosync",
            "corosync-keygen": "corosync",
            "ssh": "openssh-client",
            "systemctl": "systemd",
        }
        always_available = {
            "assent-arbiterctl",
            "assentctl",
            "cat",
            "chown",
            "cp",
            "date",
            "df",
            "du",
            "echo",
            "grep",
            "hostname",
            "install",
            "mv",
            "rm",
            "sed",
            "sleep",
            "tar",
            "test",
        }
        commands = "".join(re.findall(r"(?ms)^```sh\n(.*?)^```$", read("doc/how-to/runbook.md")))
        commands = re.sub(r"'[^']*'|\bfor .*?;|\b(until|while|do|done)\b", ";", commands)
        called = set(re.findall(r"(?m)(?:^|[|;]|\$\(|root@\S+ ) *([a-z][\w-]*)", commands))
        control = re.search(r"(?ms)^Package: assent\n(.*?)^Suggests", read("debian/control"))[1]
        self.assertIn("corosync-cfgtool", called)
        for program in called - always_available:
            self.assertIn(program, packages, "add its package to debian/control and to this test")
            self.assertRegex(control, rf"(?m)^(Depends|Recommends):.* {packages[program]}\b")

    @unittest.skipUnless(os.path.exists("/etc/debian_version"), "requires Debian's search path")
    def test_default_prefixes_install_modules_into_the_search_path(self):
        searched = run(sys.executable, "-c", "import site; print(*site.getsitepackages())").stdout
        for prefix in ("/usr", "/usr/local"):
            directory = run(f"{TOP}/tools/python-site-dir", prefix).stdout.strip()
            self.assertTrue(directory.startswith(f"{prefix}/lib/"), directory)
            self.assertIn(directory, searched.split())


if __name__ == "__main__":
    unittest.main()
