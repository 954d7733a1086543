"""Follows the programming tutorials and how-to guides as an ordinary user after "make install".

The kind of a code block determines what the test does with it:

- A block that follows a paragraph such as "Save it as `FILE`:" is written to that file.
- A "diff" block is applied to the file that the preceding paragraph names.
- A "c" block is an excerpt of an example, which tests/manual/test_manual.py compares with it.
- In a "console" block, each command must succeed and print the lines below it, in which "..."
  matches any text. A command that starts a cluster is left running until the next such command.
  After the comment "<!-- repeat -->", the block's last command is repeated until it has that
  result.
"""

import contextlib
import pathlib
import re
import shutil

import pytest

from assentcluster.build import TOP
from assentcluster.installation import temporary_installation
from assentcluster.shell import Shell

BLOCK = re.compile(r"^((?:[^\n]+\n)+)\n(<!-- repeat -->\n)?```(\w+)\n(.*?)^```$", re.M | re.S)
FENCE = re.compile(r"^```\w+$", re.M)
pytestmark = pytest.mark.unprivileged


def read_document(path):
    return pathlib.Path(TOP, path).read_text(encoding="utf-8")


def read_tutorial(first_heading, next_heading):
    text = read_document("doc/tutorials/developer.md")
    return text[text.index(f"\n## {first_heading}") : text.index(f"\n## {next_heading}")]


class Reader(Shell):
    """A user who follows a document."""

    def __init__(self, installation):
        super().__init__(installation)
        # The tutorial must put the installation on the PATH itself.
        installation.env["PATH"] = "/usr/local/bin:/usr/bin:/bin"
        self.follow(read_tutorial("1.", "2."))

    def follow(self, text):
        blocks = BLOCK.findall(text)
        assert len(blocks) == len(FENCE.findall(text)) > 0, "a code block was not recognized"
        for paragraph, repeat, kind, content in blocks:
            if kind == "c":
                continue
            if kind == "console":
                steps = re.split(r"^\$ ", content, flags=re.M)[1:]
                for number, step in enumerate(steps, 1):
                    self.run(
                        *re.split(r"(?<!\\)\n", step, maxsplit=1), repeat and number == len(steps)
                    )
                continue
            path = self.directory / re.search(r"`([\w.]+)`:$", paragraph)[1]
            if kind == "diff":
                lines = content.splitlines()
                old = "\n".join(line[1:] for line in lines if not line.startswith("+"))
                new = "\n".join(line[1:] for line in lines if not line.startswith("-"))
                assert path.read_text().count(old) == 1
                content = path.read_text().replace(old, new)
            path.write_text(content)


@contextlib.contextmanager
def create_reader():
    with temporary_installation() as installation:
        reader = Reader(installation)
        yield reader
        reader.stop_cluster()


@pytest.mark.ci
def test_tutorial_in_cpp():
    with create_reader() as reader:
        reader.follow(read_tutorial("2.", "The same service in Python"))


@pytest.mark.ci
def test_tutorial_in_python():
    with create_reader() as reader:
        reader.follow(read_tutorial("The same service in Python", "Next steps"))
        reader.follow(read_tutorial("5.", "The same service in Python"))


@pytest.mark.time_limit(600)
@pytest.mark.parametrize(
    "name", ["tutorials/own-storage", "how-to/use-the-callbacks", "tutorials/porting"]
)
def test_tutorial_with_example(name):
    with create_reader() as reader:
        shutil.copytree(f"{TOP}/examples", reader.directory / "examples")
        reader.follow(read_document(f"doc/{name}.md"))


def test_guide_to_the_store():
    guide = read_document("doc/how-to/use-the-store.md")
    for example in pathlib.Path(TOP, "examples/store").glob("*er*.[cp][cy]"):
        assert example.read_text() in guide, f"the nemesis tests another version of {example.name}"
    with create_reader() as reader:
        reader.follow(guide)
