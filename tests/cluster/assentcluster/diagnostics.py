"""Reads the problems that a node reports in `assentctl check`, its status and its log."""

from .wait import wait_for


def find_outage_risks(host):
    """Returns the findings of `assentctl check` that are worse than advice, by their IDs."""
    findings = host.ctl("check", timeout=20).json["findings"]
    return {finding["id"]: finding for finding in findings if finding["severity"] != "advice"}


def wait_outage_risks(host, *ids):
    """
    Waits until `assentctl check` reports exactly these outage risks, and returns the findings.
    """

    def reported():
        found = find_outage_risks(host)
        if set(found) != set(ids):
            raise ValueError(found)
        return [found]

    return wait_for(reported, 30, f"node {host.node} to report {list(ids)}", interval=0.3)[0]


def wait_config_problem(host, *parts):
    """Waits until the status and cmap report a configuration problem that contains all `parts`.
    Without `parts`, waits until they report no problem.
    """

    def matching_problem():
        text = host.status()["config_problem"]
        return (all(part in text for part in parts) if parts else text == "") and (text,)

    (text,) = wait_for(matching_problem, 30, f"node {host.node} to report a problem with {parts}")
    key = ["corosync-cmapctl", "-g", "runtime.assent.config_problem"]
    wait_for(
        lambda: host.run(*key, check=False).stdout.strip().endswith(f"= {text}".strip()),
        30,
        f"cmap to report {text!r}",
    )


def count_log_lines(host, text):
    with open(host.daemon.log, errors="replace") as log:
        return sum(text in line for line in log)
