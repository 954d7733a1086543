"""Attaches the description of a method to the function that a decorator has marked."""

from typing import Any


def set_mark(function: Any, method: Any) -> None:
    setattr(function, "_assent_method", method)


def get_mark(function: Any) -> Any:
    """Returns the Method that describes `function`. Raises TypeError if there is none."""
    method = getattr(function, "_assent_method", None)
    if method is None:
        name = getattr(function, "__qualname__", repr(function))
        raise TypeError(f"{name} is not a method that is marked with @command or @query")
    return method
