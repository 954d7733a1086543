#!/usr/bin/python3
"""Checks the manual pages against the code. `make check` runs this from the build directory.

Every function of libassent must have a generated page with the prototype and the errors from
assent.h. The examples must compile and run, the code in the guides must match examples/, and the
configurations and commands in all pages must be accepted by the programs.
"""

from __future__ import annotations

import asyncio
import glob
import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from typing import Dict, List, Sequence, Tuple

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import fragments  # noqa: E402  pylint: disable=wrong-import-position

TOP = os.environ.get("ASSENT_SOURCE", "../..")
CC = os.environ.get("CC", "gcc").split()
CXX = os.environ.get("CXX", "g++").split()
LIBRARY = "src/client/libassent/.libs"
C_HEADERS = ("assent.h", "storage.h", "runtime.h", "machine.h")
OMITTED_COMMANDS = {"call", "machine"} if "ASSENT_WITHOUT_MACHINE" in os.environ else set()
RETURN_TYPE = r"(?:cs_error_t|const char ?\*|void|int|uint64_t|assent_storage_status_t)"


def read(path: str) -> str:
    with open(os.path.join(TOP, path), encoding="utf-8") as file:
        return file.read()


HAS_API_PAGES = os.path.exists("man/api-pages.stamp")
requires_api_pages = unittest.skipUnless(HAS_API_PAGES, "requires doxygen and doxygen2man")


def api_page(name: str) -> str:
    """Returns the generated page of a function, without font changes and character escapes."""
    with open(f"man/{name}.3", encoding="utf-8") as file:
        escapes = {"\\-": "-", "\\(aq": "'", "\\e": "\\"}
        return re.sub(r"\\(?:f[BIPR]|%|-|\(aq|e)", lambda m: escapes.get(m[0], ""), file.read())


def api_examples(name: str) -> List[str]:
    return re.findall(
        r"^\.nf\n(#include.*?)^\.fi$", section(api_page(name), "DESCRIPTION"), flags=re.M | re.S
    )


def unescaped(text: str) -> str:
    text = re.sub(r"^\\&", "", text, flags=re.M)
    return text.replace("\\(dq", '"').replace("\\(aq", "'").replace("\\e", "\\")


def literal_blocks(text: str) -> List[str]:
    blocks = re.findall(r"^\.Bd -literal.*?\n(.*?)^\.Ed$", text, flags=re.M | re.S)
    return [unescaped(b) for b in blocks]


def section(text: str, name: str) -> str:
    found = re.search(rf"^\.S[hH] {name}\n(.*?)(?=^\.S[hH] |\Z)", text, flags=re.M | re.S)
    return found.group(1) if found else ""


def read_assentctl_pages() -> str:
    """Returns assentctl(8) and the pages that its index of commands names."""
    main = read("man/assentctl.8")
    names = re.findall(r"^\.It Xr (\S+) 8$", section(main, "COMMANDS"), flags=re.M)
    return main + "".join(read(f"man/{name}.8") for name in names)


def normalize_spacing(code: str) -> str:
    return re.sub(r"\s*([*(),;])\s*", r"\1", " ".join(code.split()))


def read_headers(names: Sequence[str] = C_HEADERS) -> str:
    return "".join(read(f"include/assent/{name}") for name in names)


def header_functions(names: Sequence[str] = C_HEADERS) -> Dict[str, str]:
    code = re.sub(r"/\*.*?\*/", "", read_headers(names), flags=re.S)
    return {
        m.group(1): normalize_spacing(m.group(0))
        for m in re.finditer(rf"^{RETURN_TYPE} ?(assent_\w+)\([^;]*\);", code, flags=re.M)
    }


def header_errors() -> Dict[str, List[str]]:
    """Returns the errors that the @retval lines in the headers list for each function."""
    errors = {}
    pattern = (
        r"/\*(?P<comment>(?:[^*]|\*(?!/))*)\*/\n"
        rf"(?P<functions>(?:{RETURN_TYPE} ?assent_\w+\([^;]*\);\n)+)"
    )
    for m in re.finditer(pattern, read_headers()):
        for name in re.findall(r"(assent_\w+)\(", m.group("functions")):
            errors[name] = re.findall(r"@retval (CS_ERR_\w+)", m.group("comment"))
    return errors


def other_blocks() -> List[Tuple[str, str]]:
    """Returns the code, configuration and command blocks of the hand-written pages."""
    names = sorted(n for n in os.listdir(os.path.join(TOP, "man")) if re.search(r"\.[1578]$", n))
    names.append("libassent_overview.3")
    return [(name, block) for name in names for block in literal_blocks(read(f"man/{name}"))]


def shell_lines() -> List[Tuple[str, str]]:
    blocks = [
        (name, block)
        for name, block in other_blocks()
        if re.match("# |assentctl |assent-arbiterctl ", block)
    ]
    pages = {name for name in os.listdir(os.path.join(TOP, "man")) if re.search(r"\.\d$", name)}
    blocks += [
        (name, unescaped(line))
        for name in sorted(pages)
        for line in re.findall(r"^\.Dl (.*)$", read(f"man/{name}"), re.M)
    ]
    return [(name, line) for name, block in blocks for line in block.splitlines()]


def commands(line: str) -> List[List[str]]:
    """Splits a shell line into commands and their arguments, without redirections."""
    lexer = shlex.shlex(re.sub("^# ", "", line), posix=True, punctuation_chars="|&;<>")
    lexer.whitespace_split = True
    found: List[List[str]] = [[]]
    for word in lexer:
        if set(word) <= set("|&;"):
            found.append([])
        elif word in ("<", ">"):
            next(lexer)
        else:
            found[-1].append(word)
    return found


def run(command: List[str]) -> Tuple[int, str]:
    result = subprocess.run(
        command,
        check=False,
        timeout=60,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        universal_newlines=True,
        env={**os.environ, "LD_LIBRARY_PATH": os.path.abspath(LIBRARY)},
    )
    return result.returncode, result.stdout


IN_CPP = """
#include <assent/assent.hpp>
#include <assent/store.hpp>
int main() {
    assent_model_v1_data_t options{};
    options.address = "/no/daemon/is/here";
    assent::Handle handle({}, options);
    return handle.write_wait("x", 20).outcome == ASSENT_NOT_DONE ? 0 : 1;
}
"""


class TestManual(unittest.TestCase):
    def test_every_symbol_is_declared_in_the_header(self) -> None:
        symbols = set(re.findall(r"^(assent_\w+)@", read("tests/abi/symbols"), flags=re.M))
        self.assertGreater(len(symbols), 20)
        self.assertEqual(symbols, set(header_functions()))

    def test_only_the_stable_headers_have_stable_symbols(self) -> None:
        stable = re.findall(r"^(assent_\w+)@LIBASSENT_\d", read("tests/abi/symbols"), flags=re.M)
        self.assertEqual(set(stable), set(header_functions(["assent.h", "storage.h"])))

    @requires_api_pages
    def test_pages_of_unstable_functions_say_so(self) -> None:
        marked = {name for name in header_functions() if section(api_page(name), "STABILITY")}
        self.assertEqual(marked, set(header_functions(["runtime.h", "machine.h"])))

    @requires_api_pages
    def test_every_function_has_a_well_formed_page(self) -> None:
        for name in header_functions():
            self.assertRegex(section(api_page(name), "NAME"), rf"^{name} - \w")
            self.assertTrue(section(api_page(name), "DESCRIPTION"), name)
            self.assertNotRegex(api_page(name), r"@[A-Z]+@|\(null\)", name)

    @requires_api_pages
    def test_prototypes_match_the_header(self) -> None:
        for name, prototype in header_functions().items():
            synopsis = normalize_spacing(section(api_page(name), "SYNOPSIS"))
            # doxygen2man prints the name of a function pointer after its type.
            synopsis = re.sub(r"\(\*\)(\([^)]*\))(\w+)", r"(*\2)\1", synopsis)
            self.assertIn(prototype, synopsis, name)

    @requires_api_pages
    def test_fields_keep_their_types(self) -> None:
        structures = normalize_spacing(api_page("assent_replica_open"))
        self.assertIn("const assent_method_t*methods;", structures)
        self.assertIn("assent_call_status_t(*check_arguments)(", structures)

    @requires_api_pages
    def test_errors_are_listed(self) -> None:
        documented = header_errors()
        self.assertIn("CS_ERR_BUSY", documented["assent_dispatch"])
        for name, prototype in header_functions().items():
            if not prototype.startswith("cs_error_t"):
                continue
            listed = set(
                re.findall(
                    r"^\.B (CS_ERR_\w+)\n(?!\.)",
                    section(api_page(name), "RETURN VALUE"),
                    flags=re.M,
                )
            )
            self.assertEqual(set(documented[name]), listed, name)
            if prototype.startswith(f"cs_error_t {name}(assent_handle_t handle"):
                self.assertIn("CS_ERR_BAD_HANDLE", listed, name)

    @requires_api_pages
    def test_examples_run(self) -> None:
        """Runs complete programs unchanged, and fragments inside a harness from fragments.py."""
        examples = {name: api_examples(name) for name in header_functions()}
        complete = {
            name for name, blocks in examples.items() if any("int main(" in b for b in blocks)
        }
        self.assertEqual(
            complete | set(fragments.HARNESSES),
            {name for name, blocks in examples.items() if blocks},
        )
        environment = {**os.environ, "LD_LIBRARY_PATH": os.path.abspath(LIBRARY)}
        flags = [
            "-std=c11",
            "-D_GNU_SOURCE",
            "-Wall",
            "-Werror",
            "-Wno-unused-function",
            f"-I{TOP}/include",
        ]
        with tempfile.TemporaryDirectory() as directory:
            for name in sorted(name for name, blocks in examples.items() if blocks):
                with self.subTest(name):
                    (code,) = examples[name]
                    source, program = f"{directory}/{name}.c", f"{directory}/{name}"
                    with open(source, "w", encoding="utf-8") as file:
                        file.write(
                            code if name in complete else fragments.HARNESSES[name].program(code)
                        )
                    subprocess.run(
                        [*CC, *flags, source, "-o", program, f"-L{LIBRARY}", "-lassent"],
                        check=True,
                        timeout=120,
                    )
                    if name in complete:
                        subprocess.run([program], check=True, timeout=60, env=environment)
                    else:
                        scenario = fragments.run(
                            self, fragments.HARNESSES[name], [program], environment
                        )
                        asyncio.run(asyncio.wait_for(scenario, 60))

    @requires_api_pages
    def test_pkg_config_flags_suffice_to_build_a_program(self) -> None:
        """Builds a C and a C++17 program as libassent_overview(3) describes."""
        with tempfile.TemporaryDirectory() as prefix:
            os.symlink(os.path.abspath(os.path.join(TOP, "include")), f"{prefix}/include")
            os.symlink(os.path.abspath(LIBRARY), f"{prefix}/lib")
            flags = subprocess.run(
                [
                    "pkg-config",
                    f"--define-variable=prefix={prefix}",
                    "--cflags",
                    "--libs",
                    "libassent",
                ],
                check=True,
                stdout=subprocess.PIPE,
                env={**os.environ, "PKG_CONFIG_PATH": os.path.abspath("src/client/libassent")},
                universal_newlines=True,
            ).stdout.split()
            self.assertIn("-lassent", flags)
            in_c = api_examples("assent_model_initialize")[0]
            for compiler, name, code in (
                (CC, "program.c", in_c),
                ([*CXX, "-std=c++17"], "program.cc", IN_CPP),
            ):
                with open(f"{prefix}/{name}", "w", encoding="utf-8") as file:
                    file.write(code)
                subprocess.run(
                    [
                        *compiler,
                        "-Wall",
                        "-Wextra",
                        "-Werror",
                        "-Wno-unused-parameter",
                        f"{prefix}/{name}",
                        "-o",
                        f"{prefix}/program",
                        *flags,
                    ],
                    check=True,
                    timeout=120,
                )
                subprocess.run(
                    [f"{prefix}/program"],
                    check=True,
                    timeout=60,
                    env={**os.environ, "LD_LIBRARY_PATH": os.path.abspath(LIBRARY)},
                )

    def test_code_in_the_guides_matches_the_examples(self) -> None:
        tutorial = read("doc/tutorials/own-storage.md")
        for example in ("jobs.py", "jobs.cc", "settings.py"):
            self.assertIn(read(f"examples/storage/{example}"), tutorial, example)
        examples = {"README.md": "storage/jobs.py", "doc/how-to/use-the-callbacks.md": "notes.c"}
        for guide, example in examples.items():
            shown = re.findall(r"^```(?:c|python)\n(.*?)^```$", read(guide), flags=re.M | re.S)
            self.assertTrue(shown, guide)
            for block in shown:
                self.assertIn(block, read(f"examples/{example}"), guide)

    def test_assentd_page_lists_the_default_paths(self) -> None:
        """Skips the paths that the options of configure have changed."""
        files = re.findall(r"^\.It Pa (\S+)$", section(read("man/assentd.8"), "FILES"), flags=re.M)
        if not re.search("prefix|sysconfdir|systemd", run(["./config.status", "--config"])[1]):
            with open("init/assentd.service", encoding="utf-8") as unit:
                (options,) = re.findall(r"^EnvironmentFile=-(\S+)$", unit.read(), flags=re.M)
            self.assertIn(options, files)
        directories = dict(
            re.findall(
                r"--(state-dir|run-dir) DIR .*\((/\S+)\)",
                run(["src/daemon/assentd/assentd", "--help"])[1],
            )
        )
        self.assertIn(f"{directories['state-dir']}/GROUP/", files)
        self.assertIn(f"{directories['run-dir']}/assentd.sock", files)

    def test_every_setting_is_in_its_section_of_the_manual(self) -> None:
        names = re.findall(
            r'^    \{"([^"]+)", \w+, k[A-Z]', read("src/common/settings/keys.cc"), re.M
        )
        self.assertGreater(len(names), 50)
        for name in names:
            program = name.partition(".")[0] if name.startswith("assent-") else "assentd"
            text = section(read("man/assent.conf.5"), f"SETTINGS OF {program.upper()}")
            items = " ".join(re.findall(r"^\.It Cm .*", text, flags=re.M))
            self.assertIn(re.findall(r"\w+", name)[-1], re.findall(r"\w+", items), name)

    def test_manual_lists_exactly_the_tuning_keys(self) -> None:
        marked = re.findall(r'\{"([^"]+)"[^{]*// tuning', read("src/common/settings/keys.cc"))
        text = section(read("man/assent.conf.5"), "TUNING KEYS").replace("Ar GROUP Ns Cm ", "Cm *")
        self.assertIn("heartbeat_ms", marked)
        self.assertCountEqual(re.findall(r"^\.Cm (\S+)$", text, flags=re.M), marked)

    def test_every_check_and_finding_is_in_the_manual(self) -> None:
        code = "".join(read(path) for path in glob.glob("src/**/*.h", root_dir=TOP, recursive=True))
        for directory in ("src/admin/assentctl", "src/admin/diagnosis"):
            for path in glob.glob(f"{directory}/**/*.cc", root_dir=TOP, recursive=True):
                code += read(path)
        checks = re.findall(r'Check k\w+\{"([a-z-]+)"', code)
        severity = r"\b(?:advice|warning|danger|outage|severity|if_unusable)\b"
        findings = re.findall(rf'(?:[({{]|id = )"([a-z]+-[a-z-]+)",[^";]*{severity}', code)
        self.assertGreater(min(len(checks), len(findings)), 30)
        manual = read_assentctl_pages() + read("man/assent_findings.7")
        documented = re.findall(r"^\.(?:It |Pq )?(?:Li|Cm) .*", manual, flags=re.M)
        self.assertEqual({*checks, *findings} - set(" ".join(documented).split()), set())

    def test_status_page_lists_every_json_field(self) -> None:
        code = read("src/common/status/json.cc").partition("Sessions::Session&")[0]
        fields = set(re.findall(r'\("(\w+)", value\.', code))
        documented = set(re.findall(r"[`.](\w+)(?=[`.\[])", read("doc/reference/status-json.md")))
        self.assertIn("tolerated_failures", fields)
        self.assertEqual(fields - documented, set())

    def test_advice_to_remove_data_states_its_condition_first(self) -> None:
        """Checks the string literals of each statement, because a cluster loses its data if the
        administrator follows such advice on a majority of the nodes."""
        messages = 0
        for directory, _, names in os.walk(os.path.join(TOP, "src")):
            for name in (n for n in names if n.endswith((".cc", ".h"))):
                with open(os.path.join(directory, name), encoding="utf-8") as file:
                    code = re.sub(r"//.*|#include.*", "", file.read())
                for statement in re.split(r";\s*\n", code):
                    text = "".join(re.findall(r'"((?:[^"\\]|\\.)*)"', statement))
                    advice = re.search(r"\b[Mm]oved? .*\b(aside|away)\b", text)
                    if advice:
                        messages += 1
                        self.assertRegex(text[: advice.end()], r"\b[Ii]f\b", f"{name}: {text}")
        self.assertGreater(messages, 6)

    def test_configurations_are_valid(self) -> None:
        tested = 0
        for name, block in other_blocks():
            if re.match(r"assent(-\w+)? \{", block):
                with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file:
                    file.write(block)
                    file.flush()
                    code, text = run(
                        [
                            "src/daemon/assentd/assentd",
                            "-t",
                            "-c",
                            "/nonexistent",
                            "--state-dir",
                            "/nonexistent",
                            "--assent-conf",
                            file.name,
                        ]
                    )
                self.assertEqual(code, 0, f"{name}: {text}")
                # The users and groups of an example may not exist on this host.
                self.assertNotRegex(
                    text, "warning: (?!.*(unknown user|unknown Unix group|cannot read) )", name
                )
                tested += 1
        self.assertGreater(tested, 1)

    def test_no_guide_searches_the_output_of_assentctl(self) -> None:
        """Sentences may change, so scripts use `assentctl wait`, exit codes or JSON fields."""
        for pattern in ("README.md", "doc/**/*.md", "integrations/**/*.md", "man/*.[1-8]"):
            for path in glob.glob(os.path.join(TOP, pattern), recursive=True):
                with open(path, encoding="utf-8") as file:
                    text = re.sub(r"(\\|(?<=\|))\n", " ", file.read())
                self.assertEqual(re.findall(r"assentctl [^`\n]*\| *[ef]?grep.*", text), [], path)

    def test_every_subcommand_is_in_the_manual(self) -> None:
        script = run(["src/admin/assentctl/assentctl", "completion", "bash"])[1]
        paths = re.findall(r"^ *'/(\S+)'\) words=", script, flags=re.M)
        self.assertGreater(len(paths), 40)
        manual = read_assentctl_pages()
        for path in paths:
            self.assertIn(f"\n.It Cm {path.replace('/', ' ')}", manual)

    def test_commands_are_accepted(self) -> None:
        tested = 0
        with tempfile.TemporaryDirectory() as directory:
            for name, line in shell_lines():
                for program, *arguments in commands(line):
                    if OMITTED_COMMANDS & set(arguments):
                        continue
                    with self.subTest(f"{name}: {line}"):
                        if program == "assentctl" and arguments[:2] == ["cluster", "create"]:
                            # The command would change this host, but refuses another socket.
                            _, text = run(
                                ["src/admin/assentctl/assentctl", "-s", "/nobody", *arguments]
                            )
                            self.assertIn("needs the default socket", text)
                        elif program == "assentctl":  # must fail only because no daemon runs
                            waits = "lock" in arguments and "-t" not in arguments
                            limit = ["-t", "0.2"] if waits else []
                            self.assertEqual(
                                run(
                                    [
                                        "src/admin/assentctl/assentctl",
                                        "-s",
                                        f"{directory}/nobody",
                                        *limit,
                                        *arguments,
                                    ]
                                )[0],
                                69,
                            )
                        elif program == "assent-arbiterctl":
                            self.assertEqual(
                                run(
                                    [
                                        "src/arbiter/arbiterctl/assent-arbiterctl",
                                        "-s",
                                        f"{directory}/nobody",
                                        *arguments,
                                    ]
                                )[0],
                                69,
                            )
                        elif program == "assent-bench":
                            code, text = run(["bench/generator/assent-bench", "--help"])
                            for word in (
                                arguments[0],
                                *(a for a in arguments if a.startswith("-")),
                            ):
                                self.assertRegex(text, rf"(?<![\w-]){re.escape(word)}(?![\w-])")
                        elif program == "assent-try" and arguments and arguments[0][0] != "-":
                            _, text = run([f"{TOP}/src/admin/try/assent-try.in", "--help"])
                            self.assertRegex(text, rf"assent-try (\w+\|)*{arguments[0]}\b")
                        elif program == "assent-try":  # it reads the options before --help
                            options = (
                                arguments[: arguments.index("--")]
                                if "--" in arguments
                                else arguments
                            )
                            self.assertEqual(
                                run([f"{TOP}/src/admin/try/assent-try.in", *options, "--help"])[0],
                                0,
                            )
                        else:
                            self.assertIn(
                                program,
                                (
                                    "adduser",
                                    "assent-etcd",
                                    "cc",
                                    "corosync-cmapctl",
                                    "echo",
                                    "etcdctl",
                                    "jq",
                                    "pcs",
                                    "ssh",
                                    "systemctl",
                                    "test",
                                ),
                            )
                        tested += 1
        self.assertGreater(tested, 10)

    def test_every_block_has_a_known_type(self) -> None:
        for name, block in other_blocks():
            self.assertRegex(
                block,
                r"^(static |assent \{|quorum \{|# |assent(ctl|-\w+) |curl |jq |rule_files:)",
                name,
            )


if __name__ == "__main__":
    unittest.main()
