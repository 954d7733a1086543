"""One episode of the nemesis for the leader elections and watchers in examples/store.

It has the faults of the claims nemesis. One candidate and one watcher run in each language. The
leader counts the key "service/step" up without comparing it, so a step that is repeated or missing
at a watcher shows either two leaders or a fault of the watch.
"""

import os
import signal
import sys

from .build import TOP
from .claims_episode import ROUND_S, ClaimsEpisode
from .context import Fault
from .episode import RECOVERY_TIMEOUT_S
from .process import Process
from .wait import wait_for

TTL_S = 5
# The write has no effect, so no watcher may report it.
REFUSED_WRITES = 'while :; do "$0" cas service/step never 0; sleep 0.3; done'


def read_lines(process):
    return [line.strip() for line in process.log_tail(0) if line.endswith("\n")]


def read_numbers(candidate):
    return [int(line.split()[-1]) for line in read_lines(candidate) if line.startswith("leading")]


def read_histories(watcher):
    """Returns one list of (leader, step) pairs for each of the watcher's scans."""
    histories = [[]]
    for line in read_lines(watcher):
        if line.startswith("settings:"):
            keys = dict(word.split("=") for word in line.split()[1:])
            histories[-1].append((keys.get("service/leader"), int(keys.get("service/step", 0))))
        else:
            histories.append([])
    return [history for history in histories if history]


def check_history(history):
    """Checks that each change is the next step of a leader, or the start or the end of a term."""
    for (leader, step), (next_leader, next_step) in zip(history, history[1:]):
        is_step = leader and (next_leader, next_step) == (leader, step + 1)
        is_new_term = next_step == step and (leader is None) != (next_leader is None)
        assert is_step or is_new_term, f"{next_leader, next_step} follows {leader, step}"


class StoreEpisode(ClaimsEpisode):
    def command(self):
        return f"tests/cluster/nemesis --focus store --seconds {self.seconds} --seed {self.seed}"

    def _start_program(self, host, name, *argv):
        log = os.path.join(host.directory, f"log/{name}.log")
        environment = self.cluster.build.python_environment()
        process = Process(name, host.namespaces, list(argv), log, environment)
        self.cluster.writers.append(process)
        process.start()
        return process

    def _start_programs(self):
        program, examples = self.cluster.build.program, os.path.join(TOP, "examples/store")
        commands = {
            "c": ([program("service"), "lead"], [program("service"), "watch"]),
            "c++": ([program("leader")], [program("watcher")]),
        }
        for language, suffix in (("python", ""), ("asyncio", "_async")):
            commands[language] = [
                [sys.executable, f"{examples}/{role}{suffix}.py"] for role in ("leader", "watcher")
            ]
        self.candidates, self.watchers = {}, []
        for number, (name, (leader, watcher)) in enumerate(commands.items()):
            host, next_host = (self.cluster[(number + n) % self.size + 1] for n in (0, 1))
            self.candidates[name] = self._start_program(host, f"leader-{name}", *leader, name)
            self.watchers.append(self._start_program(next_host, f"watcher-{name}", *watcher))
        argv = "sh", "-c", REFUSED_WRITES, program("assentctl")
        return self._start_program(self.cluster[1], "refused", *argv)

    def _holder_fault(self, rng):
        kind, victims = rng.choice(("kill-leader", "stop-leader", "stop-watcher")), []
        watcher_number = rng.randrange(4)

        def begin(_):
            leader = max(self.candidates.values(), key=lambda process: read_numbers(process)[-1:])
            victims.append(self.watchers[watcher_number] if kind == "stop-watcher" else leader)
            if kind == "kill-leader":
                leader.kill()
                leader.start()
            else:
                victims[0].signal(signal.SIGSTOP)

        seconds = 0 if kind == "kill-leader" else rng.uniform(0.1, TTL_S + 1)
        start = rng.uniform(0, ROUND_S - seconds)
        return kind, Fault(start, seconds, kind, frozenset(), begin, lambda _: victims[0].resume())

    def _check_clients_alive(self, clients=None):
        for process in (*self.candidates.values(), *self.watchers):
            assert process.alive, f"{process.name} exited: {''.join(process.log_tail(5))}"

    def _wait(self, condition, description):
        def is_met():
            return not all(process.alive for process in self.watchers) or condition()

        result = wait_for(is_met, RECOVERY_TIMEOUT_S, description, interval=0.1)
        self._check_clients_alive()
        return result

    def _wait_for_step(self):
        """Waits until all watchers have seen a new step, and returns the last leader's name."""

        def read_states():
            return [read_histories(watcher)[-1][-1] for watcher in self.watchers]

        self._wait(read_states, "all watchers to scan")
        known = max(step for _, step in read_states())
        return self._wait(
            lambda: min(step for _, step in read_states()) > known and read_states()[0][0],
            f"all watchers to see a step after {known}",
        )

    def _replace_each_leader(self):
        """Pauses each leader until its successor works. It must then report its loss."""
        remaining = set(self.candidates)
        while remaining:
            name = self._wait_for_step()
            leader = self.candidates[name]
            leader.pause()
            line_count = len(read_lines(leader))
            was_leading = read_lines(leader)[-1].startswith("leading")
            self._wait(lambda: self._wait_for_step() != name, f"a successor of {name}")
            leader.resume()
            if was_leading:
                self._wait(
                    lambda: "stepped down" in " ".join(read_lines(leader)[line_count:]),
                    f"{name} to step down",
                )
                remaining.discard(name)

    def _run(self, plan):
        self._start_cluster()
        with self.load:
            refused_writer = self._start_programs()
            for host in self.cluster:
                self.context.copy_ledger(host.node)
            self._wait_for_step()
            for faults in plan:
                self._inject_faults(faults, None)
                self._recover()
                self._wait_for_step()
            self._replace_each_leader()
        for process in (refused_writer, *self.candidates.values(), *self.watchers):
            process.kill()
        histories = [history for watcher in self.watchers for history in read_histories(watcher)]
        for history in histories:
            check_history(history)
        numbers = [n for candidate in self.candidates.values() for n in read_numbers(candidate)]
        assert len(numbers) == len(set(numbers)), f"a fencing number is repeated: {numbers}"
        self.load.check()
        self._compare_ledgers()
        self._check_logs()
        statistics = {
            "terms": len(numbers),
            "scans": len(histories),
            "changes": sum(map(len, histories)),
        }
        self.log(f"passed: {statistics}")
        return {"faults": self.faults, **statistics}
