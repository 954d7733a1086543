"""Tests that a holder that can reach a majority keeps its claim, with the default ttl and token
timeout.
"""

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.claims import wait_fencing_number
from assentcluster.jobs import restart
from assentcluster.process import ProcessGroup, output_lines
from assentcluster.runbook import Operator

pytestmark = pytest.mark.default_timeouts

DEFAULT_TOKEN_MS = 3000
CLIENT_PORT = 5408
# The command prints the fencing number, and then a line every second.
JOB = ("sh", "-c", "echo $ASSENT_FENCING_NUMBER; while sleep 1; do echo running; done")
# A holder stops 5 seconds after its last confirmed renewal.
SECONDS_TO_SURVIVE = 7


def start_job(processes, host, name, *options):
    job = processes.ctl(host, *options, "lock", name, "--", *JOB)
    wait_fencing_number(job)
    return job


def assert_jobs_survive(jobs, seconds=SECONDS_TO_SURVIVE):
    """Waits until every job has run for `seconds` more, and fails if one loses its claim."""
    targets = [len(output_lines(job)) + seconds for job in jobs]
    wait_for(
        lambda: all(
            not job.alive or len(output_lines(job)) >= target for job, target in zip(jobs, targets)
        ),
        60,
        "the jobs to continue",
    )
    lost = [(job.name, output_lines(job)[-2:]) for job in jobs if not job.alive]
    assert not lost, lost


def stop_jobs(jobs):
    for job in jobs:
        job.stop()


def test_remote_holder_leaves_unusable_server():
    """The server is unreachable for one holder. For a second holder it still responds, but it is
    cut off from the other nodes."""
    with Cluster(
        assent=f"client_port: {CLIENT_PORT}\nclient_tls: off\nkv.write: key:*",
        token=DEFAULT_TOKEN_MS,
    ) as cluster, ProcessGroup() as processes:
        master = cluster.start(deadline=60)
        server, spare = cluster.others(master.node)
        addresses = ",".join(f"{host.address}:{CLIENT_PORT}" for host in (server, spare, master))
        options = ("-s", addresses, "--key-file", "off")
        jobs = [
            start_job(processes, spare, "silent", *options),
            start_job(processes, server, "responding", *options),
        ]
        cluster.switch.cut(server.node, peer=spare.node)
        cluster.switch.cut(server.node, "corosync")
        cluster.switch.cut(server.node, "side")
        assert_jobs_survive(jobs)
        stop_jobs(jobs)


def test_claims_survive_rolling_restart_of_corosync():
    """The runbook's restart kills no job. The first node stays without corosync for longer than
    half a ttl, so that the result does not depend on how fast corosync starts."""
    with Cluster(token=DEFAULT_TOKEN_MS) as cluster, ProcessGroup() as processes:
        operator = Operator(cluster)
        master = cluster.start(deadline=60)
        jobs = [start_job(processes, host, f"job{host.node}") for host in cluster]
        operator.systemctl(master, "stop", "corosync")
        assert_jobs_survive(jobs, 6)
        operator.systemctl(master, "start", "corosync")
        cluster.wait_master()
        for host in cluster.others(master.node):
            restart(operator, host, "corosync")
        assert_jobs_survive(jobs, 1)
        stop_jobs(jobs)


def test_claim_survives_broken_connection_to_master():
    with Cluster(token=DEFAULT_TOKEN_MS) as cluster, ProcessGroup() as processes:
        master = cluster.start(deadline=60)
        host = cluster.others(master.node)[0]
        job = start_job(processes, host, "job")
        cluster.switch.cut(host.node, "side", peer=master.node)
        assert_jobs_survive([job])
        cluster.switch.heal()
        stop_jobs([job])


def test_claims_survive_broken_link_between_master_and_follower():
    """All traffic between the two nodes is lost, so corosync excludes one of them."""
    with Cluster(token=DEFAULT_TOKEN_MS) as cluster, ProcessGroup() as processes:
        master = cluster.start(deadline=60)
        jobs = [start_job(processes, host, f"job{host.node}") for host in cluster]
        cluster.switch.cut(cluster.others(master.node)[0].node, peer=master.node)
        corosync_timeout_seconds = 7
        assert_jobs_survive(jobs, corosync_timeout_seconds + SECONDS_TO_SURVIVE)
        cluster.switch.heal()
        stop_jobs(jobs)
