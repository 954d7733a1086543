"""Tests the corosync adapters in isolation, without assentd."""

import os
import subprocess

import pytest

from assentcluster import Build
from assentcluster.build import TEST_DIRECTORY


@pytest.mark.ci
def test_adapters_survive_restarts_of_corosync():
    """Runs adapter_probe.sh. It starts the adapters before corosync, sends 10,000 messages in
    order, kills corosync twice, reloads and stops it, and publishes and removes cmap keys.
    """
    script = os.path.join(TEST_DIRECTORY, "adapter_probe.sh")
    subprocess.run([script, Build().program("adapter_probe")], check=True)
