#!/usr/bin/python3
"""Checks that <assent/machine.hpp> explains common mistakes at compile time.

All mistakes are in one source file, because each run of the compiler takes seconds.
"""

import os
import subprocess
import unittest

TOP = os.environ.get("ASSENT_SOURCE", "../..")
CXX = os.environ.get("CXX", "g++").split()

# Each entry has the members of a class S, the statements of its describe(), and the message.
MISTAKES = [
    ("void f(int) {}", 'm.add("f", &S::f);', "one name for each parameter"),
    ("void f(char) {}", 'm.add("f", &S::f, "a");', "a plain char"),
    ("void f(int*) {}", 'm.add("f", &S::f, "a");', "cannot encode a pointer"),
    ("struct P {}; void f(P) {}", 'm.add("f", &S::f, "a");', "Add ASSENT_FIELDS(...) to a struct"),
    (
        "void f(std::chrono::steady_clock::time_point) {} void g(assent::Context& c) "
        "{ c.set_timer({}, std::chrono::hours(), &S::f, std::chrono::steady_clock::now()); }",
        "",
        "a time of a steady clock",
    ),
    ("void f(assent::Context&) const {}", 'm.add("f", &S::f);', "cannot set timers"),
    (
        'struct R : assent::Refused { R(long) : Refused("R", "") {} };',
        "m.add_refusal<R>();",
        "a refusal needs a constructor",
    ),
    ("void f(int) {}", 'assent::Client<S>("g").call(&S::f);', "the number of arguments differs"),
    ("void f(int) {}", 'assent::Client<S>("g").call(&S::f, "x");', "cannot be converted"),
    ("void f(int) {}", "m.on_client_left(&S::f);", "an event handler takes"),
]
# Each entry has the members of a struct P with an unlisted member, and a method that uses P.
UNLISTED = [
    ("std::optional<int> a; bool b, c; ASSENT_FIELDS(a, b)", "void f(P) {}"),
    ("int a; bool b, c; ASSENT_FIELDS(a, b)", "void f(std::map<int, std::optional<P>>) {}"),
    ("P() {} std::string a; bool b; ASSENT_FIELDS(a)", "void f(P) {}"),
    ("std::vector<P> a; bool b; ASSENT_FIELDS(a)", "P f(int) { return {}; }"),
]
MISTAKES += [
    (f"struct P {{ {members} }}; {method}", 'm.add("f", &S::f, "a");', "missing from ASSENT_FIELDS")
    for members, method in UNLISTED
]


class CompileErrors(unittest.TestCase):
    def test_each_mistake_is_explained(self) -> None:
        source = "#include <assent/machine.hpp>\n"
        for number, (members, statements, _) in enumerate(MISTAKES):
            describe = f"static void describe(assent::Methods<S>& m) {{ {statements} }}"
            source += f"namespace n{number} {{ struct S {{ {members} {describe} }}; }}\n"
        result = subprocess.run(
            [*CXX, "-std=c++23", f"-I{TOP}/include", "-fsyntax-only", "-x", "c++", "-"],
            input=source,
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )
        errors = "\n".join(line for line in result.stderr.splitlines() if "error:" in line)
        for _, _, message in MISTAKES:
            self.assertIn(message, errors)
        self.assertEqual(errors.count("missing from ASSENT_FIELDS"), len(UNLISTED))


if __name__ == "__main__":
    unittest.main()
