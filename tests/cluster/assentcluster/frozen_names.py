"""Describes the current Python modules and assentctl, for comparisons with those of a release."""

import ast
import dataclasses
import enum
import functools
import importlib
import inspect
import pkgutil
import subprocess
import textwrap

MODULES = ("assent", "assent.asyncio", "assent.machine", "assent.machine.testing")
PROTOCOLS = "aenter aexit aiter anext bool enter exit getitem iter len next".split()
SPECIAL_METHODS = {f"__{name}__" for name in PROTOCOLS}
Parameter = inspect.Parameter
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)

COMPLETE_LINES = """
compopt() { :; }
assentctl() { :; }
eval "$("$0" completion bash)"
while read -ra COMP_WORDS; do
    COMP_CWORD=${#COMP_WORDS[@]} COMP_WORDS+=('')
    _assentctl
    echo "${COMPREPLY[*]}"
done
"""


def list_completions(assentctl, lines):
    """Returns the set of words that assentctl offers after each of the command lines."""
    output = subprocess.check_output(
        ["bash", "-c", COMPLETE_LINES, assentctl], input="\n".join(lines) + "\n", text=True
    )
    return [set(line.split()) for line in output.splitlines()]


def describe_function(function, is_bound=False):
    """Returns a text such as "async def(key, *, limit=...)", without types and default values."""
    parameters = [
        Parameter(old.name, old.kind, default=old.empty if old.default is old.empty else ...)
        for old in inspect.signature(function).parameters.values()
    ]
    if function.__name__ in SPECIAL_METHODS:  # Python passes their arguments by position.
        parameters = [
            old if old.kind in VARIADIC else old.replace(kind=old.POSITIONAL_ONLY)
            for old in parameters
        ]
    kind = "def"
    if inspect.iscoroutinefunction(function):
        kind = "async def"
    elif inspect.isasyncgenfunction(function):
        kind = "async generator def"
    return kind + str(inspect.Signature(parameters[is_bound:])).replace("Ellipsis", "...")


@functools.cache
def list_attributes(cls):
    """Returns the names that the class annotates, or that its methods assign to `self`."""
    names = set(vars(cls).get("__annotations__", ()))
    for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(cls)))):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            if ast.unparse(node.value) == "self":
                names.add(node.attr)
    return names


def describe_members(cls):
    """Returns the description of each public member, including those of assent's base classes."""
    if issubclass(cls, enum.Enum):
        return {name: f"= {member.value!r}" for name, member in cls.__members__.items()}
    members = {}
    for base in reversed(cls.__mro__):
        if base.__module__.partition(".")[0] != "assent":
            continue
        members |= dict.fromkeys(list_attributes(base), "attribute")
        for name, value in vars(base).items():
            if isinstance(value, (staticmethod, classmethod)):
                members[name] = "static " + describe_function(getattr(base, name))
            elif inspect.isfunction(value):
                members[name] = describe_function(value, is_bound=True)
            else:
                members[name] = "attribute"
    if dataclasses.is_dataclass(cls) and "__init__" in members:
        members["__init__"] = describe_function(cls)
    return {
        name: description
        for name, description in members.items()
        if not name.startswith("_") or name in SPECIAL_METHODS or name == "__init__"
    }


def list_bases(cls):
    """Returns the qualified names of the public base classes."""
    exported = {value: name for name, value in reversed(list_exports()) if inspect.isclass(value)}
    return [
        exported.get(base) or f"builtins.{base.__name__}"
        for base in cls.__mro__[1:-1]
        if base in exported or base.__module__ == "builtins"
    ]


def list_exports():
    modules = map(importlib.import_module, MODULES)
    return [
        (f"{module.__name__}.{name}", getattr(module, name))
        for module in modules
        for name in module.__all__
    ]


def describe_python_names():
    """Returns the description of each public name. The binding must be importable."""
    names = {}
    for name, value in list_exports():
        if inspect.isclass(value):
            names[name] = f"class({', '.join(list_bases(value))})"
            names |= {f"{name}.{key}": text for key, text in describe_members(value).items()}
        else:
            names[name] = describe_function(value) if inspect.isfunction(value) else "attribute"
    return names


def parse_function(description):
    """Returns the kind and the parameters in a result of describe_function()."""
    kind, _, parameters = description.removesuffix(")").partition("(")
    return kind, list(inspect.signature(eval(f"lambda {parameters}: None")).parameters.values())


def accepts_old_calls(old_parameters, new_parameters):
    """Returns whether each call that the old parameters accept has the same meaning now."""
    added = dict(enumerate(new_parameters))
    for position, old in enumerate(old_parameters):
        if old.kind in VARIADIC:
            found = [place for place, new in added.items() if new.kind == old.kind]
        elif old.kind == old.POSITIONAL_ONLY:
            found = [position] if position in added else []
        else:
            found = [place for place, new in added.items() if new.name == old.name]
        if not found or (old.kind <= old.VAR_POSITIONAL and found[0] != position):
            return False
        new = added.pop(found[0])
        has_lost_default = old.default is not old.empty and new.default is new.empty
        if new.kind not in (old.kind, old.POSITIONAL_OR_KEYWORD) or has_lost_default:
            return False
    return all(new.kind in VARIADIC or new.default is not new.empty for new in added.values())


def is_compatible(name, old, new):
    """Returns whether the name with the description `new` can replace that with `old`."""
    if old == new or new is None:
        return old == new
    if old.startswith("class(") and new.startswith("class("):
        bases = map(pkgutil.resolve_name, old[len("class(") : -1].replace(",", "").split())
        return all(issubclass(pkgutil.resolve_name(name), base) for base in bases)
    if "def(" not in old or "def(" not in new:
        return False
    (old_kind, old_parameters), (new_kind, new_parameters) = map(parse_function, (old, new))
    return old_kind == new_kind and accepts_old_calls(old_parameters, new_parameters)
