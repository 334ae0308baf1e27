"""The driver that updates girginosvm itself. The rules of ``drivers.py`` apply.

It is not part of ``Host``, because a witness needs it, too.
"""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from girginosvm.core.host.release_types import (
    InstalledRelease,
    ReleaseList,
    ReleaseRequest,
    ReleaseResult,
    VerifiedBundle,
)
from girginosvm.core.settings import Settings
from girginosvm.hypervisor.failpoints import with_failpoints
from girginosvm.hypervisor.release.driver import HostReleases


class Releases(Protocol):
    """The installed release, and the update service, which replaces it and restarts the agent meanwhile.

    Both methods that verify raise SafetyCheckFailed ``release-changed`` or ``release-foreign``, and Conflict
    ``release-no-bundle`` on a host that has no installed key.
    """

    async def installed(self) -> InstalledRelease | None:
        """Return what is installed; None if the host was not installed from a bundle."""
        ...

    async def verify(self, bundle: Path) -> VerifiedBundle:
        """Read a whole bundle, and verify it with the installed key. Its version may be any."""
        ...

    async def verify_list(self, data: bytes, signature: bytes) -> ReleaseList:
        """Verify a mirror's list with the installed key, and parse it. The caller checks whether it has expired."""
        ...

    async def request(self, request: ReleaseRequest) -> None:
        """Hand work to the update service, unless it has had this id before. The work continues after any crash.

        Raises Conflict ``release-busy`` while another request has not ended, and ``release-no-bundle``."""
        ...

    async def result(self, request_id: str) -> ReleaseResult | None:
        """Return how far a request has got; None if this host does not know it. The last 20 results are kept."""
        ...

    async def withdraw(self, request_id: str) -> None:
        """Delete a request to verify, unless it has ended. One that no service takes would keep all others out."""
        ...


def open_releases(config: Settings) -> Releases:
    """Return the driver of the node with these settings, real or fake."""
    if config.fake_host:
        from girginosvm.hypervisor.fake.releases import FakeReleases
        from girginosvm.hypervisor.fake.state import FakeHostState

        return with_failpoints(FakeReleases(FakeHostState(config.path("fake-host.json"))), "releases")
    return with_failpoints(HostReleases(config.path()), "releases")
