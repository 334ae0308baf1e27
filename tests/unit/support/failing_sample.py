"""Tests that fail on purpose, which ``test_failed_logs.py`` runs in a pytest of their own."""

import contextlib
import os
import shutil
import signal

import pytest

from tests.support.host_logs import HostLogs, files
from tests.support.node_cluster import run_nodes


@contextlib.contextmanager
def run_host(directory, name):
    """A host whose files are deleted at the end. Its log contains its name."""
    state = directory / name
    state.mkdir()
    (state / "host.log").write_text(f"{name} has started\n")
    try:
        with HostLogs(name, files(state, "*.log")):
            yield state
    finally:
        shutil.rmtree(state)


@pytest.fixture
def failing_setup(tmp_path):
    with run_host(tmp_path, "h1"):
        raise RuntimeError("in the set-up")


@pytest.fixture
def failing_teardown():
    yield
    raise RuntimeError("in the teardown")


@pytest.fixture
def host(tmp_path):
    with run_host(tmp_path, "h1") as state:
        yield state


@pytest.fixture(scope="module")
def shared_hosts(tmp_path_factory):
    directory = tmp_path_factory.mktemp("shared")
    with run_host(directory, "lost"):
        pass
    with run_host(directory, "shared") as state:
        yield state


def test_passes(host):
    pass


@pytest.mark.xfail
def test_known_fault(host):
    pytest.fail("as expected")


def test_real_node(tmp_path):
    with run_nodes(tmp_path) as start_node:
        node = start_node("n1").ready()
        node.end_after_kill()
        os.kill(node.pid("agent"), signal.SIGKILL)
        pytest.fail("with a killed agent")


def test_setup(failing_setup):
    pass


def test_teardown(failing_teardown, host):
    pass


def test_after_removal(tmp_path):
    for _ in range(2):
        with run_host(tmp_path, "h1"):
            pass
    pytest.fail("after the hosts were removed")


def test_unstable(host):
    assert "IS_REPEATED" in os.environ


def test_passes_with_shared_hosts(shared_hosts):
    (shared_hosts / "host.log").write_text("written by an earlier test\n")


def test_shared(shared_hosts):
    pytest.fail("with shared hosts")
