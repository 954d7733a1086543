"""Runs measurements that each need their own clusters, in rounds that alternate between them."""

import argparse
import collections
import contextlib
import functools
import operator
import signal
import statistics
import sys
import tempfile
from dataclasses import dataclass
from typing import Callable

import baseline
from assentcluster.debian_testing import download_etcd
from modelled_disk import Model, attach_disks, find_program
from report import DID_NOT_FINISH, format_ratios, format_table, format_value
from rounds import describe_error, rotate, settle
from systems import SYSTEMS, Etcd


@dataclass
class Case:
    title: str
    # Takes a running system and `seconds`, and returns {figure: value}.
    measure: Callable
    seconds: float = 0
    # The systems to compare, as (numerator, denominator). See make_named_systems() for the names.
    ratios: tuple = ()
    # None selects the disk of this machine.
    disk: Model | None = None
    # Takes a system and starts it, while its disks still run at full speed.
    start: Callable = operator.methodcaller("start")
    has_new_clusters_per_round: bool = False


def start_system(case, system, stack):
    """Starts and returns `system`, which `stack` will destroy."""
    stack.callback(system.close)
    if case.disk:
        system.apply(attach_disks, find_program())
    system.apply(case.start)
    settle(system, case.disk)
    return system


def run_case(case, make_systems, rounds):
    """Starts, measures and destroys the systems that make_systems() yields as (name, system).

    Returns {title and figure: {name: the value of each round}}.
    """
    results = collections.defaultdict(lambda: collections.defaultdict(list))
    with contextlib.ExitStack() as stack:
        for number in range(rounds):
            if number == 0 or case.has_new_clusters_per_round:
                stack.close()
                systems = [(name, start_system(case, new, stack)) for name, new in make_systems()]
            for name, system in rotate(systems, number):
                for figure, value in system.apply(case.measure, case.seconds).items():
                    print(f"{case.title}: {figure}: {name} {format_value(value)}", file=sys.stderr)
                    results[f"{case.title}: {figure}"][name].append(value)
                settle(system, case.disk)
    return results


def make_named_systems(names, tree, etcd_command):
    """Yields (name, system). Without a baseline's suffix, a name is in SYSTEMS or "assent-tcp"."""
    for name in names:
        kind, attributes = name.removesuffix(baseline.SUFFIX), {}
        if kind == "assent-tcp":
            kind, attributes = "assent", {"replication": "tcp"}
        if name.endswith(baseline.SUFFIX):
            yield name, baseline.BaselineSystem(tree, kind, tls=True, **attributes)
        elif kind == "etcd":
            yield name, Etcd(tls=True, command=etcd_command)
        else:
            yield name, type(kind, (SYSTEMS[kind],), attributes)(tls=True)


def list_systems(case, tree):
    names = dict.fromkeys(name for pair in case.ratios for name in pair)
    return [name for name in names if tree or not name.endswith(baseline.SUFFIX)]


def format_cells(values, pairs):
    """Returns the medians of {name: values}, and the ratios of `pairs` within each round."""
    medians = [f"{name} {format_value(statistics.median(values[name]))}" for name in values]
    ratios = [
        f"{first} : {second} "
        + format_ratios([a / b for a, b in zip(values[first], values[second])])
        for first, second in pairs
        if first in values and second in values and all(values[second])
    ]
    return "; ".join(medians), "; ".join(ratios)


def parse_options(description, cases):
    parser = argparse.ArgumentParser(
        description=description,
        epilog="cases:\n" + "\n".join(f"  {name:12} {case.title}" for name, case in cases.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--only", action="append", choices=cases, metavar="CASE", help="run this case; repeatable")
    add("--repeat", type=int, default=3, metavar="N", help="rounds (default: %(default)s)")
    add("--etcd", metavar="PROGRAM", help="an etcd binary (default: download Debian testing's)")
    baseline.add_option(parser)
    options = parser.parse_args()
    if options.repeat < 1:
        parser.error(f'invalid --repeat "{options.repeat}": expected a positive integer')
    return options


def run_suite(description, cases):
    """Runs those of {name: Case} that the command line selects, and returns the exit status.

    The table is printed even if a case fails or the run is interrupted.
    """
    options, rows, status = parse_options(description, cases), [], 0
    etcd_command = options.etcd and [options.etcd]
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="assent-etcd-") as downloads:
        for case in (cases[name] for name in options.only or cases):
            names = list_systems(case, options.baseline)
            try:
                if "etcd" in names and not etcd_command:
                    etcd_command = download_etcd(downloads)
                make = functools.partial(make_named_systems, names, options.baseline, etcd_command)
                for title, values in run_case(case, make, options.repeat).items():
                    rows.append([title, *format_cells(values, case.ratios)])
            except Exception as error:
                rows.append([case.title, DID_NOT_FINISH, describe_error(error)])
                print(*rows[-1], sep=": ", file=sys.stderr)
                status = 1
            except KeyboardInterrupt:
                status = 130
                break
    print(format_table(["", "medians", "ratios within a round: median and range"], rows))
    return status
