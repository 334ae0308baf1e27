"""The steps of the self-test for the worker, the scan of the disks and the update service."""

from __future__ import annotations

import pytest

from girginosvm.core.clock import SystemClock
from girginosvm.core.errors import HostError
from girginosvm.core.host.release_types import ReleaseRequest
from girginosvm.daemon.worker.client import ProcessWorkers
from girginosvm.features.administration.selftest import services
from girginosvm.hypervisor.fake.releases import FakeReleases
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.release.driver import HostReleases
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.releases import Publisher, install_bundle


@pytest.fixture
def context(engine, tmp_path, monkeypatch):
    monkeypatch.setattr(services, "_POLL_S", 0)
    context = ReconcilerHarness(engine, tmp_path).context
    context.settings.path().mkdir(parents=True)
    return context


@pytest.fixture(scope="module")
def bundle(tmp_path_factory):
    return Publisher(tmp_path_factory.mktemp("publisher")).bundle("0.4.0")


async def test_worker_fails_with_the_message_of_the_host_if_it_cannot_reach_the_pool(context, tmp_path):
    context.workers = ProcessWorkers(SystemClock(), tmp_path / "none")
    with pytest.raises(HostError, match="storage: No such file"):
        await services.try_worker(context)


@pytest.mark.host
async def test_worker_runs_a_program_without_rights(context, tmp_path):
    context.workers = ProcessWorkers(SystemClock(), tmp_path / "none")
    context.settings.path("storage").mkdir()
    assert (await services.try_worker(context))[0] == "ok"


async def test_scan_is_asked_for_the_default_pool(context):
    assert (await services.try_disk_scan(context))[0] == "ok"
    context.host.state.fail("disks.scan", "program-failed", "the scan has ended without a result")
    with pytest.raises(HostError, match="without a result"):
        await services.try_disk_scan(context)


async def test_update_service_verifies_the_bundle_or_says_why_not(context, bundle):
    state = FakeHostState(context.settings.path("fake-host.json"))
    context.releases = FakeReleases(state)
    assert await services.try_update_service(context) == ("ok", "not used without an installed bundle")
    install_bundle(bundle, context.settings.path())
    assert await services.try_update_service(context) == ("ok", "it has verified the installed bundle of release 0.4.0")
    with state.edit("releases") as faults:
        faults["verify_fails"] = "the bundle has no valid key"
    assert await services.try_update_service(context) == ("fail", "the bundle has no valid key")


async def test_request_that_no_service_takes_is_withdrawn_and_that_of_an_update_stays(context, bundle, monkeypatch):
    monkeypatch.setattr(services, "_START_TIMEOUT_S", 0)
    install_bundle(bundle, context.settings.path())
    context.releases = HostReleases(context.settings.path())
    assert await services.try_update_service(context) == ("fail", "it has not started within 0 s")
    await context.releases.request(ReleaseRequest(id="update", action="install", version="0.5.0"))
    assert (await services.try_update_service(context))[0] == "warn"
    await context.releases.withdraw("update")
    assert (await context.releases.result("update")).step == "waiting"
