"""Runs short episodes of the nemesis, which injects random faults.

Each episode has a fixed seed, and therefore always the same faults, unless ASSENT_TEST_SEED is set.
For longer runs, use tests/cluster/nemesis.
"""

import os

import pytest

from assentcluster.allocator_episode import AllocatorEpisode
from assentcluster.claims_episode import ClaimsEpisode
from assentcluster.episode import Episode
from assentcluster.soak.soak import PLANTED_BUGS, Soak
from assentcluster.store_episode import StoreEpisode
from assentcluster.wait import TimedOut
from assentcluster.watch_episode import WatchEpisode

pytestmark = [pytest.mark.default_timeouts, pytest.mark.nemesis]


def choose_seed(fixed_seed):
    return os.environ.get("ASSENT_TEST_SEED", fixed_seed)


def run_episode(seed, size, seconds, replication=None):
    statistics = Episode(choose_seed(seed), size, seconds, replication=replication).run()
    print(
        f"# {sum(statistics['faults'].values())} faults; "
        f"{sum(statistics['operations'].values())} operations are linearizable; "
        f"{statistics['confirmed']} confirmed writes are on all nodes"
    )


@pytest.mark.time_limit(400)
@pytest.mark.ci
def test_two_hosts_with_arbiters_survive_random_faults():
    run_episode("two", 2, 25)


@pytest.mark.time_limit(400)
def test_five_hosts_survive_random_faults():
    run_episode("five", 5, 25)


@pytest.mark.time_limit(400)
@pytest.mark.ci
def test_three_hosts_survive_random_faults():
    run_episode("three", 3, 25)


@pytest.mark.time_limit(400)
def test_replication_over_cpg_survives_random_faults():
    run_episode("cpg", 3, 20, replication="cpg")


@pytest.mark.time_limit(400)
def test_claims_survive_random_faults():
    statistics = ClaimsEpisode(choose_seed("claims"), 20).run()
    print(f"# {sum(statistics['faults'].values())} faults; {statistics['claims']}")


@pytest.mark.time_limit(400)
def test_leader_elections_and_watchers_survive_random_faults():
    print(f"# {StoreEpisode(choose_seed('store'), 20).run()}")


@pytest.mark.time_limit(400)
@pytest.mark.parametrize("language", ["c++", pytest.param("python", marks=pytest.mark.manual)])
def test_allocator_survives_faults_and_rolling_upgrade(language):
    print(f"# {AllocatorEpisode(choose_seed('allocator'), 12, language).run()}")


@pytest.mark.time_limit(400)
def test_watches_and_idempotency_keys_survive_faults():
    print(f"# {WatchEpisode(choose_seed('watches'), 12).run()}")


@pytest.mark.time_limit(900)
@pytest.mark.parametrize("size", [2, 3])
def test_all_applications_survive_faults_and_administration(size):
    Soak(choose_seed(f"short{size}"), size, 180).run()


@pytest.mark.manual
@pytest.mark.time_limit(400)
@pytest.mark.parametrize("bug", PLANTED_BUGS)
def test_soak_test_finds_planted_bug(bug):
    with pytest.raises((AssertionError, TimedOut), match=PLANTED_BUGS[bug]):
        Soak("planted", 2, 0, ["restart_applications"] * 2, bug).run()
