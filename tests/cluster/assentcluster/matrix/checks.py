"""The checks that follow every operation of the test matrix."""


def check_replicas(deployment):
    """Checks the contents of all nodes without writing. No read may fail."""
    application, hosts = deployment.application, deployment.hosts
    for host in hosts:
        deployment.read(host)
    deployment.cluster.wait_converged(deadline=60)
    for host in hosts:
        deployment.contents.check(application.read(host, "local"), f"node {host.node}'s replica")

    # The comparison is repeated because a lease may expire between two reads.
    def are_replicas_equal():
        first, *others = map(application.describe_replica, hosts)
        if any(other != first for other in others):
            raise ValueError(f"the replicas differ: {[first, *others]}")
        return True

    deployment.wait(are_replicas_equal, "the replicas to be equal")


def check_guarantees(deployment, host):
    """Runs all checks. The reads come first, because a write can hide a fault of an idle group."""
    deployment.wait_healthy()
    check_replicas(deployment)
    deployment.change_master(host)
    check_replicas(deployment)
    deployment.take_fencing_number(host)
    deployment.start_lease(host, ttl_s=2)
    deployment.wait_leases_expired(host)


def check_all_phases(deployment, host):
    """Checks the cluster after an operation that has affected `host` most."""
    deployment.log("checking the idle cluster")
    check_guarantees(deployment, host)

    deployment.log("checking after writes")
    deployment.write_round()
    check_guarantees(deployment, host)

    deployment.log("checking after another restart")
    others = deployment.list_others(host)
    deployment.kill(host)
    deployment.wait_reported(others[0], "node-missing")
    deployment.kill(*others)
    with deployment.watch_return(host):
        deployment.start(*deployment.hosts)
    check_guarantees(deployment, host)
    deployment.wait_healthy()
    deployment.log("all checks have passed")
