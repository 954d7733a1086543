"""Tests `assentctl wait` with real daemons."""

import shutil
from concurrent.futures import ThreadPoolExecutor

from assentcluster import Cluster


def test_wait_outlasts_a_stopped_daemon_and_names_the_obstacle():
    with Cluster() as cluster:
        cluster.start()
        host = cluster[1]
        for condition in (["redundant"], ["healthy"], ["gone", 4]):
            result = host.ctl("wait", *condition, timeout=30)
            assert result.rc == 0, str(result)
        assert host.ctl("wait", "writable", group="typo").json["error"]["cause"] == "unknown_group"

        cluster[3].daemon.kill()
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(cluster[3].ctl, "wait", "voter", timeout=60)
            assert host.ctl("wait", "value", "k", "*", timeout=3).rc == 124
            result = host.ctl("wait", "healthy", timeout=3)
            assert result.rc == 124 and "waiting: group kv" in result.err, str(result)
            assert "node3" in result.json["error"]["message"], str(result)
            cluster[3].daemon.start()
            assert waiting.result().rc == 0, str(waiting.result())
        assert host.put("k", "green").rc == 0
        assert cluster[3].ctl("wait", "value", "k", "gr*").rc == 0


def test_cluster_is_not_redundant_while_its_settings_are_not():
    with Cluster() as cluster:
        cluster.start()
        for host in cluster:
            host.daemon.stop()
        for host in cluster.others(1):
            shutil.rmtree(f"{host.state_directory}/_settings")
        for host in cluster:
            host.daemon.start()
        assert cluster[1].ctl("wait", "redundant", group="kv", timeout=40).rc == 0
        result = cluster[1].ctl("wait", "redundant", timeout=2)
        assert result.rc == 124 and "the settings group" in result.json["error"]["message"], str(
            result
        )
