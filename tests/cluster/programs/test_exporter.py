"""Tests assent-exporter with real daemons: its page in Chromium, its metrics in Prometheus, and its
output without a daemon.
ASSENT_SCREENSHOTS=DIRECTORY saves screenshots of each state of the page in three layouts: wide,
dark and phone.
"""

import json
import os
import re
import select
import subprocess
import urllib.parse

import pytest

from assentcluster import Cluster, Load, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.browser import Browser
from assentcluster.build import TOP
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.exporter import PORT, Exporter, connect, fetch, metrics
from assentcluster.process import Process, ProcessGroup
from assentcluster.shim import Shim

PROMETHEUS_PORT = 9090
LISTEN_ON_ALL = ["--listen", "0.0.0.0"]
RULES = os.path.join(TOP, "integrations/monitoring/prometheus-alerts.yml")
PHONE_WIDTH, DESKTOP_WIDTH = 360, 1120


def read_source_file(path):
    with open(os.path.join(TOP, path), encoding="utf-8") as file:
        return file.read()


def check_page(browser, state, *expected):
    """Waits, without reloading, until the page shows each (selector, text) pair in `expected`. Then
    checks that the page fits the width of each layout.
    """

    def has_expected_text():
        for selector, text in expected:
            if text not in browser.text(selector):
                raise ValueError(f"no '{text}' in {selector}: {browser.text('main')}")
        return True

    wait_for(has_expected_text, 20, f"the page to show the state '{state}'", interval=0.1)
    for name, width, dark in (
        ("phone", PHONE_WIDTH, False),
        ("dark", DESKTOP_WIDTH, True),
        ("wide", DESKTOP_WIDTH, False),
    ):
        browser.resize(width, dark)
        assert (
            browser.evaluate("document.documentElement.scrollWidth") <= width
        ), f"{state}: wider than {width} pixels"
        if directory := os.environ.get("ASSENT_SCREENSHOTS"):
            browser.screenshot(os.path.join(directory, f"{state}-{name}.png"))


@pytest.mark.default_timeouts
@pytest.mark.heavy
def test_page_shows_each_cluster_state():
    """
    The states are: healthy, one node lost, catching up, no majority, no daemon and no exporter.
    """
    with Cluster() as cluster, Browser(cluster[1]) as browser:
        disks = {host: Shim(host) for host in cluster}
        master = cluster.start()
        lost, other = cluster.others(master.node)
        for host in cluster:
            host.start_monitor()
        with Exporter(master, options=LISTEN_ON_ALL) as exporter:
            with Load(cluster, clients=4, rate=50, nodes=[master.node]):
                wait_for(
                    lambda: fetch(master, "/")[1].count('class="curve') >= 4,
                    30,
                    "the charts to have data",
                )
                browser.open(f"http://{master.address}:{PORT}/")
                assert re.search(
                    r"now [1-9]", browser.text(".chart .key")
                ), "the first page load has no history"
                check_page(
                    browser,
                    "well",
                    ("h1", "HEALTHY"),
                    (".node.master .name", f"node{master.node}"),
                    (".pill.replicating", " ms"),
                )

                lost.daemon.kill()
                with Load(
                    cluster, clients=8, rate=0, value_bytes=60_000, nodes=[master.node]
                ) as missed:
                    wait_for(
                        lambda: len(missed.confirmed()) >= 200,
                        30,
                        "12 MB of writes while the node is down",
                    )
                check_page(
                    browser,
                    "lost",
                    (".headline", f"assentd on node{lost.node} has been stopped"),
                    (".headline", "Writes work, but another failure would stop them"),
                    (".overview", "2 of 3"),
                    (".node.bad .name", f"node{lost.node}"),
                )

                disks[master].read_delay(1)
                disks[other].read_delay(1)
                lost.daemon.start()
                check_page(
                    browser,
                    "catching-up",
                    (".headline", f"node{lost.node} is catching up"),
                    (".node.busy .name", f"node{lost.node}"),
                )

            lost.daemon.kill()
            other.daemon.kill()
            check_page(
                browser,
                "no-majority",
                ("h1", "OUTAGE"),
                (".headline li", f"assentd on node{other.node}"),
            )

            master.daemon.kill()
            check_page(
                browser,
                "no-daemon",
                ("h1", "OUTAGE"),
                (".headline", "assentd is not running"),
                (".charts", "Writes per second"),
            )
            assert browser.errors == []
            browser.evaluate(f"void fetch('http://{other.address}/').catch(() => 0)")
            wait_for(
                lambda: browser.evaluate("0") or "Content Security Policy" in str(browser.errors),
                30,
                "the browser to block a request to another origin",
            )

            exporter.stop()
            check_page(browser, "no-exporter", ("#stale", "is not responding"))


def is_closed(sock):
    """
    Sends one more byte of an endless request, and returns whether the server has closed `sock`.
    """
    try:
        sock.send(b"x")
        return bool(select.select([sock], [], [], 0)[0])
    except ConnectionError:
        return True


@pytest.mark.quick
def test_exporter_serves_metrics_and_page():
    with Cluster(size=1) as cluster, Exporter(cluster.start()):
        wait_for(lambda: metrics(cluster[1])["assent_up"] == 1, 20, "the daemon's metrics")
        assert fetch(cluster[1], "/")[0] == 200


def test_exporter_reports_errors_and_limits_clients():
    """Covers a missing daemon, a missing permission, the permission 'status' in only one of two
    groups, a hung daemon, and clients that never finish their requests.
    """
    groups = "groups: kv,other\n"
    with Cluster(size=1, assent=groups) as cluster:
        host = cluster[1]

        def wait_reported(up, text):
            wait_for(
                lambda: metrics(host)["assent_up"] == up and text in fetch(host, "/")[1],
                30,
                f"assent_up {up} and '{text}'",
                interval=0.1,
            )

        with Exporter(
            host, before=["setpriv", "--clear-groups", "--reuid=nobody", "--regid=nogroup"]
        ):
            slow = connect(host)
            slow.send(b"GET /")
            wait_reported(0, "assentd is not running")
            cluster.start()
            wait_reported(0, "lacks the permission &#39;status&#39;")
            host.change_settings("kv.status=nobody")
            wait_reported(1, "may not see the status of group other")
            assert [
                metrics(host)[f'assent_group_up{{group="{name}"}}'] for name in ("kv", "other")
            ] == [1, 0]
            assert metrics(host)['assent_disk_free_bytes{group="kv"}'] > 1 << 20
            refused = host.run(
                "setpriv",
                "--clear-groups",
                "--reuid=nobody",
                "--regid=nogroup",
                host.build.program("assentctl"),
                "get",
                "k",
                check=False,
            )
            assert (
                refused.returncode == 77 and "lacks the permission 'read'" in refused.stderr
            ), refused

            host.daemon.pause()
            wait_reported(0, "does not respond")
            assert not any(
                "group=" in name for name in metrics(host)
            ), "stale group metrics are still exported"
            host.daemon.resume()
            wait_reported(1, "Writes to your groups work")

            assert [fetch(host, "/../etc/passwd")[0], fetch(host, "/", method="POST")[0]] == [
                404,
                405,
            ]
            assert (
                host.namespaces.socket().connect_ex((host.address, PORT)) != 0
            ), "the exporter accepts connections on a non-loopback address"
            second = host.run(host.build.program("assent-exporter"), check=False)
            assert second.returncode == 1 and "Address already in use" in second.stderr, second

            connections = [connect(host) for _ in range(150)]
            assert fetch(host, "/")[0] == 200, "a client behind a busy proxy was refused"
            connections += [connect(host) for _ in range(310)]
            wait_for(
                lambda: select.select(connections[-1:], [], [], 0)[0],
                30,
                "the excess connection to be refused",
            )
            for sock in connections:
                sock.close()
            wait_for(
                lambda: is_closed(slow), 20, "the unfinished request to time out", interval=0.2
            )
            wait_reported(1, "Writes to your groups work")


def dashboard_queries():
    dashboard = json.loads(read_source_file("integrations/monitoring/grafana-dashboard.json"))
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    return [
        q.replace("$job", "assent")
        .replace("$cluster", "assent-test")
        .replace("$group", "kv")
        .replace("$__rate_interval", "1m")
        for q in queries
    ]


def promtool(*arguments, **options):
    result = subprocess.run(
        ["promtool", *arguments], capture_output=True, text=True, timeout=30, check=False, **options
    )
    assert result.returncode == 0, f"promtool {' '.join(arguments)}: {result.stdout}{result.stderr}"


def check_metric_names(exposition):
    """Checks that the manual lists exactly the exported metrics, that the alert rules and the
    dashboard use no other metrics, and that each alert has a test.
    """
    types = dict(re.findall(r"^# TYPE (\w+) (\w+)", exposition, re.M))
    listed = set(
        re.findall(r"^\.It Li (assent_\w+)", read_source_file("man/assent-exporter.8"), re.M)
    )
    assert listed == set(types), f"the manual and /metrics differ in {listed ^ set(types)}"
    names = {name + ("_bucket" if kind == "histogram" else "") for name, kind in types.items()}
    for file in ("prometheus-alerts.yml", "grafana-dashboard.json"):
        unknown = (
            set(re.findall(r"\bassent_\w+", read_source_file(f"integrations/monitoring/{file}")))
            - names
        )
        assert not unknown, f"integrations/monitoring/{file} names {unknown}"
    untested = [
        name
        for name in re.findall(r"alert: (\w+)", read_source_file(RULES))
        if name not in read_source_file("integrations/monitoring/prometheus-alerts-test.yml")
    ]
    assert not untested, untested


def start_prometheus(host, targets):
    config = os.path.join(host.directory, "prometheus.yml")
    with open(config, "w") as file:
        json.dump(
            {
                "global": {"scrape_interval": "500ms", "evaluation_interval": "500ms"},
                "rule_files": [RULES],
                "scrape_configs": [
                    {"job_name": "assent", "static_configs": [{"targets": targets}]}
                ],
            },
            file,
        )
    prometheus = Process(
        "prometheus",
        host.namespaces,
        ["prometheus", f"--config.file={config}", "--storage.tsdb.path=/run/tsdb"],
        os.path.join(host.directory, "log/prometheus.log"),
    )
    prometheus.start()
    return prometheus


def test_prometheus_scrapes_metrics_and_raises_alerts():
    """Prometheus scrapes two nodes with an arbiter. Each dashboard query returns data, and the loss
    of a node raises alerts.
    """
    promtool("check", "rules", RULES)
    promtool(
        "test", "rules", os.path.join(TOP, "integrations/monitoring/prometheus-alerts-test.yml")
    )
    with Cluster(size=2, assent=Arbiters.conf(1), quorum="two_node: 0") as cluster, Arbiters(
        cluster, 1
    ) as arbiters, Exporter(cluster[1], options=LISTEN_ON_ALL), Exporter(
        cluster[2], options=LISTEN_ON_ALL
    ), Exporter(
        arbiters[0], options=[*LISTEN_ON_ALL, "--role=arbiter"]
    ):

        def query(expression):
            status, body = fetch(
                cluster[1], "/api/v1/query?query=" + urllib.parse.quote(expression), PROMETHEUS_PORT
            )
            assert status != 400, f"{expression}: {body}"
            return json.loads(body)["data"]["result"]

        def wait_for_samples(expression):
            return wait_for(
                lambda: query(expression), 20, f"Prometheus to find {expression}", interval=0.1
            )

        targets = [f"{host.address}:{PORT}" for host in (*cluster, *arbiters)]
        prometheus = start_prometheus(cluster[1], targets)
        master = cluster.start()
        arbiters.start(master)
        arbiters.wait_agreed()
        for host in cluster:
            host.start_monitor()
        for number in range(5):
            assert master.put("k", number).rc == 0
        wait_for_samples('count(assent_writes_total{outcome="confirmed"} == 5) == 2')
        wait_for_samples(
            "sum(assent_write_duration_seconds_count) == 5 and sum(assent_participant_in_sync) == 2"
        )
        for expression in dashboard_queries():
            wait_for_samples(expression)
        expositions = [fetch(host, "/metrics")[1] for host in (master, *arbiters)]
        for exposition in expositions:
            promtool("check", "metrics", input=exposition)
        check_metric_names("".join(expositions))

        site_alerts = 'ALERTS{alertname=~"Assent(Site|Arbiter).*"}'
        wait_for(lambda: not query(site_alerts), 20, "no alert of the fleet to be pending")
        [follower] = cluster.others(master.node)
        follower.daemon.kill()
        wait_for_samples('assent_up{cluster="assent-test"} == 0')
        wait_for_samples('assent_site_finding{cluster="assent-test",id="node-missing"}')
        unlabelled = query('{__name__=~"assent_.*",cluster=""}')
        assert {sample["metric"]["instance"] for sample in unlabelled} == {targets[-1]}
        wait_for_samples('count(ALERTS{cluster="assent-test",id="node-missing"}) == 1')
        prometheus.kill()


# ---- The fleet

AS_NOBODY = ["setpriv", "--clear-groups", "--reuid=nobody", "--regid=nogroup"]


def wait_for_sites(arbiter, states, reason=""):
    """Waits until the metrics and assent-arbiterctl list the same sites, with `states` in this
    order, and until the page and assent-arbiterctl show `reason`.
    """

    def is_shown():
        pattern = r'^assent_site_state{.*,site="(\w+)",state="(.*)"} 1'
        exported = re.findall(pattern, fetch(arbiter, "/metrics")[1], re.M)
        sites = arbiter.status()["sites"]
        if [site["state"] for site in sites] != states or reason not in str(sites):
            raise ValueError([site for site in sites if site["state"] != "healthy"])
        listed = [(site["key"], site["state"]) for site in sites]
        return exported == listed and reason in fetch(arbiter, "/")[1]

    wait_for(is_shown, 40, f"the states {set(states)} and '{reason}'", interval=0.3)


def start_arbiter(arbiter):
    arbiter.daemon.start()
    wait_for(lambda: arbiter.ctl("status", check=False).returncode == 0, 30, "the arbiter to start")


@pytest.mark.default_timeouts
def test_fleet_follows_a_real_site():
    """An unprivileged exporter shows the site's verdict, and failures of the arbiter."""
    with Cluster(assent=Arbiters.conf(1, "last_man"), quorum=QUORUM_DEVICE) as cluster, Arbiters(
        cluster, 1
    ) as (arbiter,):
        start_arbiter(arbiter)
        with Exporter(arbiter, before=AS_NOBODY):
            assert "no sites yet" in fetch(arbiter, "/")[1]
            assert "assent_up" not in metrics(arbiter) and fetch(arbiter, "/health")[0] == 200
            arbiter.enroll(cluster.start())
            wait_for_sites(arbiter, ["unknown"], "agent-stopped")
            for host in cluster:
                host.start_monitor()
            wait_for_sites(arbiter, ["healthy"], "no-backup")
            backup = os.path.join(cluster.directory, "backup")
            cluster[1].save_snapshot(backup)
            cluster[1].restore(backup)
            wait_for(lambda: len(arbiter.status()["clusters"][0]["groups"]) == 3, 20, "a record")
            wait_for_sites(arbiter, ["healthy"])
            # Only the site itself can know that it would not survive a restart.
            conf = cluster[2].read_conf()
            cluster[2].write_conf(conf + "totem {\n")
            wait_for_sites(arbiter, ["degraded"], "conf-broken")
            cluster[2].write_conf(conf)
            wait_for_sites(arbiter, ["healthy"])
            # The node that has this fault cannot report it to the arbiter.
            cluster.switch.cut(2, peer=arbiter.node)
            wait_for_sites(arbiter, ["degraded"], "arbiter-missing")
            cluster.switch.heal()
            wait_for_sites(arbiter, ["healthy"])
            cluster[3].daemon.kill()
            wait_for_sites(arbiter, ["degraded"], "node-missing")
            arbiter.daemon.pause()
            wait_for(lambda: metrics(arbiter)["assent_fleet_up"] == 0, 30, "the hang to be shown")
            arbiter.daemon.kill()
        os.unlink(arbiter.namespaces.path("/run/assent-arbiter/fleet.sock"))
        with Exporter(arbiter, before=AS_NOBODY):
            assert "The arbiter is not responding" in fetch(arbiter, "/")[1]
            assert fetch(arbiter, "/health")[0] == 503
            assert not any("site" in name for name in metrics(arbiter))
            start_arbiter(arbiter)
            wait_for_sites(arbiter, ["degraded"], "node-missing")
            cluster[2].daemon.kill()
            wait_for(lambda: cluster[1].status()["in_sync"] == [1], 40, "node 1 to continue alone")
            cluster[1].daemon.pause()
            wait_for_sites(arbiter, ["dark"], "stopped reporting")
            cluster[1].daemon.kill()
            cluster[3].daemon.start()
            wait_for_sites(arbiter, ["outage"], "no-writes")


def test_node_that_is_also_an_arbiter_serves_both_pages():
    with Cluster(size=1) as cluster, Exporter(cluster.start()), ProcessGroup() as programs:
        host = cluster[1]
        assert fetch(host, "/fleet")[0] == 404
        programs.start(host, "assent-arbiterd", "-f")
        wait_for(lambda: metrics(host).get("assent_fleet_up"), 30, "the arbiter to be found")
        programs.start(host, "assent-test-sites", "mail:ss")
        wait_for(lambda: "The site is healthy" in fetch(host, "/fleet")[1], 30, "the site")
        assert "node1" in fetch(host, "/")[1]
        exposition = fetch(host, "/metrics")[1]
        promtool("check", "metrics", input=exposition)
        assert 'assent_up{cluster="assent-test"} 1' in exposition
        assert 'assent_site_state{cluster="mail",' in exposition


@pytest.mark.heavy
def test_fleet_page_shows_200_sites_with_the_worst_first():
    """tests/cluster/sites.cc explains the letters that describe a site's nodes."""
    towns = "bergen cork delft ghent graz leeds lund lyon porto turin".split()
    sites = {
        "dark": ["tromso-03:ss", "unused:--", "vigo-01:sss"],
        "outage": ["basel-02:oo", "riga-07:om"],
        "danger": ["brno-11:ll"],
        "degraded": ["arles-04:m-", "depot:mm-", "kiel-02:m-", "shop:ff", "split-05:mf", "ulm:bf"],
        "healthy": ["shop:ss", "aarhus-01:bb", 'z<i>"\\\n\udcff:ss']
        + [f"{towns[n % 10]}-{n // 10 + 1:02}:ss" for n in range(185)],
    }
    states = [state for state, names in sites.items() for _ in names]
    with Cluster(size=1) as cluster, Arbiters(cluster, 1) as (arbiter,):
        start_arbiter(arbiter)
        with Exporter(arbiter), Browser(arbiter) as browser, ProcessGroup() as programs:
            failing = programs.start(arbiter, "assent-test-sites", *sites.pop("dark"))
            wait_for_sites(arbiter, ["dark", "healthy", "healthy"])
            failing.kill()
            working = programs.start(arbiter, "assent-test-sites", *sum(sites.values(), []))
            wait_for_sites(arbiter, states)
            promtool("check", "metrics", input=fetch(arbiter, "/metrics")[1])

            browser.open(f"http://127.0.0.1:{PORT}/")
            check_page(browser, "fleet", ("h1", "12 of 200 sites need"), ("tbody th", "z<i>"))
            keys = [site["key"] for site in arbiter.status()["sites"]]
            assert browser.text("tbody th small").split() == keys
            browser.open(f"http://127.0.0.1:{PORT}/fleet?state=degraded")
            assert browser.text("tbody th small").split() == keys[6:12]
            arbiter.daemon.stop()
            check_page(browser, "fleet-stopped", ("h1", "The arbiter is not responding"))
            assert not browser.text("tbody tr") and browser.errors == []
            start_arbiter(arbiter)
            wait_for_sites(arbiter, states, "No node reaches the arbiter.")
            assert metrics(arbiter)["assent_fleet_isolated"] == 0
            working.pause()
            check_page(browser, "fleet-isolated", ("h1", "The arbiter may be cut off"))
            assert metrics(arbiter)["assent_fleet_isolated"] == 1
