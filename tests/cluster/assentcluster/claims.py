"""Observes the holders, the waiters and the fencing numbers of claims."""

from .process import output_lines
from .wait import wait_for


def wait_fencing_number(process):
    """
    Waits until the process prints its first line, and returns the number that starts the line.
    """
    lines = wait_for(lambda: output_lines(process), 30, f"{process.name} to hold its claim")
    return int(lines[0].split()[0])


def list_holders(host, name):
    """Returns the holder of each claim with the prefix `name`, followed by its waiters."""
    claims = host.ctl("lock", "--list", name).json["locks"]
    return [item["holder"] for claim in claims for item in [claim] + claim["waiting"]]


def wait_holders(host, name, expected):
    wait_for(
        lambda: list_holders(host, name) == expected,
        30,
        f"the holder and waiters of {name} to be {expected}",
        interval=0.05,
    )
