"""The part of the fake daemon about installations over SSH."""

from __future__ import annotations

from typing import Any

import msgspec
from aiohttp import web

from girginosvm.features.administration.cluster.installation_responses import (
    STEPS,
    Installation,
    InstallationError,
    Step,
)
from tests.support.fake_daemon_members import NOW, problem

FINGERPRINT = "SHA256:DL8hBRca0wUT2zpCDM3fCoqAsWjpSLgZj7HaOYO+5M4"
NO_INSTALLER = InstallationError(
    "HostFault",
    "installer-missing",
    "this node has no installer for other hosts: /var/lib/girginosvm/installer/install.sh does not exist",
    "on this node, run: bash girginosvm-0.2.0-install.sh; it keeps the files for other hosts",
)
FAILED = InstallationError(
    "HostFault",
    "install-failed",
    "the installer failed on 192.0.2.14 (exit code 1): /usr has 10 MB of free space; 3000 MB are required",
    "correct this on the host, then start the installation again: it continues where it stopped",
)


class FakeInstallations:
    """Tests set ``items`` and ``unavailable``, and read ``requests``."""

    def __init__(self) -> None:
        self.items: list[Installation] = []
        self.unavailable: InstallationError | None = None
        self.requests: list[dict[str, Any]] = []

    def add(self, address: str, step: str, state: str = "running", **fields: Any) -> None:
        """Add an installation that is at this step."""
        current = STEPS.index(step)
        steps = tuple(
            Step(name=name, state="done" if n < current or state == "done" else state if n == current else "waiting")
            for n, name in enumerate(STEPS)
        )
        values = {"output": (), "problem": None, "node": "", "witness": False, "name": "", "finished_at": None} | fields
        installation = Installation(
            id=f"installation-{len(self.items)}",
            address=address,
            port=22,
            user="root",
            host_key=FINGERPRINT,
            state=state,
            steps=steps,
            actor="operator",
            started_at=NOW,
            **values,
        )
        self.items.insert(0, installation)

    async def show_host_key(self, request: web.Request) -> web.Response:
        body = await request.json()
        if body["address"] == "192.0.2.99":
            return problem(502, "ssh-unreachable", "no SSH connection to 192.0.2.99: No route to host")
        return web.json_response({**body, "kind": "ssh-ed25519", "fingerprint": FINGERPRINT})

    async def install(self, request: web.Request) -> web.Response:
        self.requests.append(body := await request.json())
        self.add(body["address"], "check", witness=body.get("witness", False))
        return web.json_response(msgspec.to_builtins(self.items[0]), status=202)

    async def list(self, _: web.Request) -> web.Response:
        return web.json_response(msgspec.to_builtins({"items": self.items, "unavailable": self.unavailable}))

    def add_routes(self, router: web.UrlDispatcher) -> None:
        """Add the routes of installations."""
        router.add_post("/v1/installations/host-key", self.show_host_key)
        router.add_post("/v1/installations", self.install)
        router.add_get("/v1/installations", self.list)
