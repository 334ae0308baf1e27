"""Releases on a fake host. Bundles, keys and files are real; the update service is simulated, and restarts nothing.

Each call of ``result`` lets it take one step. A package that contains ``agent fails`` or ``selftest fails`` does that.
In the section ``releases`` of the state, tests can set ``hold`` to a step at which the service stays, and ``unhealthy``
or ``check_fails`` to a reason for which every release fails on this host. ``verify_fails`` does that to a self-test.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.core.host.release_types import ReleaseRequest, ReleaseResult, ReleaseStep, is_newer
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.release import bundle_file
from girginosvm.hypervisor.release.driver import HostReleases, read_values

AGENT_FAILS: Final = b"agent fails"
SELFTEST_FAILS: Final = b"selftest fails"
_NEXT_STEP: Final[dict[ReleaseStep, ReleaseStep]] = {"waiting": "verify", "install": "restart", "restart": "watch"}


def keep_bundle(bundle: Path, directory: Path) -> None:
    """Write those files of a bundle into a new directory by which a host knows its release and its key."""
    content = bundle_file.read_bundle(bundle)
    if content is None:
        raise ValueError(f"{bundle} is not a bundle")
    directory.mkdir(parents=True)
    for name, data in content.unsigned.items():
        (directory / name).write_bytes(data)


class FakeReleases(HostReleases):
    """The interface ``Releases`` with the update service inside."""

    def __init__(self, state: FakeHostState) -> None:
        super().__init__(state.path.parent)
        self._state = state
        self._verified = self._request.with_name("new")

    async def request(self, request: ReleaseRequest) -> None:
        """Write the request."""
        await self._state.apply_faults("releases.request")
        await super().request(request)

    async def result(self, request_id: str) -> ReleaseResult | None:
        """Take one step, and return how far the request has got."""
        await self._state.apply_faults("releases.result")
        if values := read_values(self._request):
            request = msgspec.convert(values, ReleaseRequest)
            before = self._read_result(request.id)
            if before is not None and before.step != self._state.section("releases").get("hold"):
                self._save(request.id, await self._take_step(request, before))
        return self._read_result(request_id)

    async def _take_step(self, request: ReleaseRequest, before: ReleaseResult) -> ReleaseResult:
        if before.step in _NEXT_STEP:
            return ReleaseResult("running", _NEXT_STEP[before.step])
        if before.step == "return":
            return ReleaseResult("returned", "return", before.reason)
        if request.action == "verify":
            reason = str(self._state.section("releases").get("verify_fails", ""))
            return ReleaseResult("failed" if reason else "done", "verify", reason)
        if before.step == "verify":
            reason = await self._refusal(request)
            return ReleaseResult("failed", "verify", reason) if reason else ReleaseResult("running", "check")
        if before.step == "check":
            if reason := self._fault("check_fails", SELFTEST_FAILS):
                return ReleaseResult("failed", "check", reason)
            only_checks = request.action.startswith("check")
            return ReleaseResult("done", "check") if only_checks else ReleaseResult("running", "install")
        if reason := self._fault("unhealthy", AGENT_FAILS):
            return ReleaseResult("running", "return", reason)
        self._switch(request)
        return ReleaseResult("done", "watch")

    async def _refusal(self, request: ReleaseRequest) -> str:
        """Verify and copy the bundle. Returns why it is refused, if it is."""
        installed = await self.installed()
        assert installed is not None
        shutil.rmtree(self._verified, ignore_errors=True)
        if request.action.endswith("rollback"):
            version = installed.previous
            if not version:
                return "this host has no previous release"
            shutil.copytree(self._previous, self._verified)
        else:
            try:
                version = (await self.verify(Path(request.bundle))).version
            except Problem as problem:
                return problem.detail
            if not is_newer(version, installed.version):
                return f"{version} is not newer than the installed release {installed.version}"
            keep_bundle(Path(request.bundle), self._verified)
            shutil.copy(request.bundle, self._verified / "bundle")
        return "" if version == request.version else f"the bundle has release {version}, not {request.version}"

    def _fault(self, setting: str, marker: bytes) -> str:
        bundle = self._verified / "bundle"
        if bundle.exists() and marker in bundle.read_bytes():
            return f"the {marker.decode()}"
        return str(self._state.section("releases").get(setting, ""))

    def _switch(self, request: ReleaseRequest) -> None:
        shutil.rmtree(self._previous, ignore_errors=True)
        self._kept.rename(self._previous)
        self._verified.rename(self._kept)
        if request.action == "rollback":
            shutil.rmtree(self._previous)

    def _save(self, request_id: str, result: ReleaseResult) -> None:
        text = "".join(f"{name}={value}\n" for name, value in msgspec.structs.asdict(result).items())
        (self._results / request_id).write_text(text, encoding="utf-8")
        if result.state != "running":
            self._request.unlink(missing_ok=True)
