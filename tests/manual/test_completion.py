#!/usr/bin/python3
"""What bash and zsh offer behind `assentctl`. Run by `make check`."""

from __future__ import annotations

import subprocess
import unittest
from typing import List

# Outside of zsh's own completion: what would be offered is printed.
ZSH = """
_describe() { print -l -- ${(P)2%%:*} }
compadd() { print -l -- ${(P)2} }
_files() { print FILES }
words=("$@"); CURRENT=$#
assentctl() { echo alpha; echo beta; }
eval "$(src/admin/assentctl/assentctl completion zsh)"
"""
BASH = """
compopt() { echo FILES; }
assentctl() { echo alpha; echo beta; }
eval "$(src/admin/assentctl/assentctl completion bash)"
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
_assentctl
printf '%s\\n' "${COMPREPLY[@]}"
"""


def offered(shell: str, line: str) -> List[str]:
    """Behind that line; what does not begin as its last word goes."""
    words = line.split(" ")
    argv = (
        ["bash", "-c", BASH, "bash", *words]
        if shell == "bash"
        else ["zsh", "-fc", ZSH, "zsh", *words]
    )
    done = subprocess.run(
        argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=20, check=True
    )
    assert not done.stderr, done.stderr
    return [word for word in done.stdout.split() if word.startswith(words[-1]) or word == "FILES"]


class Completion(unittest.TestCase):
    def test_verbs_options_and_values(self) -> None:
        for shell in ("bash", "zsh"):
            with self.subTest(shell):
                self.assertEqual(offered(shell, "assentctl sta"), ["status"])
                self.assertEqual(offered(shell, "assentctl -o json mas"), ["master"])
                self.assertEqual(offered(shell, "assentctl -o "), ["text", "json"])
                self.assertEqual(offered(shell, "assentctl master m"), ["move"])
                self.assertEqual(offered(shell, "assentctl -g kv repair skip --fo"), ["--force"])
                self.assertEqual(offered(shell, "assentctl scan --keys"), ["--keys-only"])
                self.assertEqual(offered(shell, "assentctl get --l"), ["--level"])
                self.assertIn("FILES", offered(shell, "assentctl backup "))
                self.assertEqual(offered(shell, "assentctl -s /ru"), ["FILES"])
                self.assertEqual(offered(shell, "assentctl -g "), [])
                for words in ("master move", "cluster remove", "wait gone", "put --acks"):
                    self.assertEqual(offered(shell, f"assentctl {words} b"), ["beta"])
                self.assertEqual(offered(shell, "assentctl backup --keep "), [])
                self.assertEqual(offered(shell, "assentctl cluster join --keep"), ["--keep-file"])
                self.assertIn("check", offered(shell, "assentctl "))


if __name__ == "__main__":
    unittest.main()
