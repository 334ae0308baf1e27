"""First start of a cluster: creates it with its network, its first administrator and its key fingerprint.

Runs at every start, since any step may have been interrupted. All steps can be repeated.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import Conflict, HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.host.network_types import BridgeSpec
from girginosvm.core.host.networks import FIRST_NETWORKS, bridge_conflict
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.system import durable_files, path_checks
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.api import settings_token
from girginosvm.daemon.api.authentication import AuthService
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.features.access.auth.records import Account, find_account
from girginosvm.features.administration.cluster.commands import InitCluster, StoreKeyFingerprint
from girginosvm.features.shared.context import ReadFn
from girginosvm.hypervisor.drivers import Host

FIRST_ADMIN: Final = "admin@local"
_FIRST_RETRY_S: Final = 0.2
_MAX_RETRY_S: Final = 5.0


class ClusterBootstrap:
    """Proposes the first commands of a node until the cluster accepts them.

    ``blocked_by`` is the code of the problem that currently prevents this; empty if there is none.
    """

    def __init__(
        self,
        config: Settings,
        auth: AuthService,
        membership: MembershipService,
        *,
        host: Host,
        query_database: ReadFn,
        propose: Propose,
        log: Logger,
    ) -> None:
        self._config = config
        self._auth = auth
        self._membership = membership
        self._host = host
        self._query_database = query_database
        self._propose = propose
        self._log = log
        self.blocked_by = ""
        auth.on_password_changed = self._delete_first_password

    async def run(self, new_fingerprint: str) -> None:
        """Return once everything is in the log, however long this takes.

        ``new_fingerprint`` is that of the cluster key, if the cluster has not stored it yet; otherwise empty.
        """
        await settings_token.require_safe_token(self._config, self._query_database, self._log)
        failures = 0
        while True:
            try:
                await self._create_cluster()
                if new_fingerprint:
                    await self._propose(StoreKeyFingerprint(mark=new_fingerprint))
            except (NoQuorum, Unavailable, OutcomeUnknown) as problem:
                if problem.code != self.blocked_by:
                    self._log.warning("agent.waiting", code=problem.code, detail=problem.detail)
                if self.blocked_by:  # from the second attempt on: the node may have been removed while it was down
                    await self._membership.check_if_removed()
                self.blocked_by = problem.code
                failures += 1
                await asyncio.sleep(retry_delay_s(failures, first_s=_FIRST_RETRY_S, max_s=_MAX_RETRY_S))
            else:
                self.blocked_by = ""
                return

    async def _create_cluster(self) -> None:
        pool_directory = self._config.path("storage").relative_to(self._config.root)
        network = await self._choose_network()
        try:
            command = InitCluster(
                pool_path=f"/{pool_directory}",
                reserve_percent=self._config.reserve_pool_percent,
                nat_cidr=network.cidr,
                nat_gateway=network.gateway,
                event_days=self._config.event_days,
                operation_days=self._config.operation_days,
            )
            await self._propose(command)
            self._log.info("cluster.created")
        except Conflict as conflict:
            if conflict.code != "founded":
                raise
        await self._create_first_admin()
        token = settings_token.configured_token(self._config)
        if token:
            await self._auth.register_cluster_token(token)

    async def _create_first_admin(self) -> None:
        path = self._first_password_path
        if await self._auth.create_first_admin(FIRST_ADMIN, lambda password: _load_or_store_password(path, password)):
            self._log.info("auth.first-administrator", email=FIRST_ADMIN, password_file=str(path))
        elif path_checks.exists(path):
            # The process may have ended after the password was changed, before the file was deleted.
            admin: Account | None = await self._query_database(lambda reader: find_account(reader, FIRST_ADMIN))
            if admin is not None and not admin.must_change:
                self._delete_first_password(FIRST_ADMIN)

    async def _choose_network(self) -> BridgeSpec:
        """Return the first network whose addresses this host does not use.

        If it uses all of them, return the default one: the network's status then shows the conflict.
        """
        candidates = tuple(BridgeSpec("br-nat", cidr, cidr.replace(".0/24", ".1"), nat=True) for cidr in FIRST_NETWORKS)
        if self._config.witness:
            return candidates[0]
        try:
            bridges, used_networks = await self._host.bridges.observe(), await self._host.bridges.uses()
        except HostError as error:
            self._log.warning("cluster.network-check-failed", code=error.code, detail=error.detail)
            return candidates[0]
        return next(
            (candidate for candidate in candidates if not bridge_conflict(candidate, bridges, used_networks)),
            candidates[0],
        )

    @property
    def _first_password_path(self) -> Path:
        return self._config.path("pki", "first-password")

    def _delete_first_password(self, email: str) -> None:
        """Delete the file with the one-time password once the first administrator has changed it."""
        if email == FIRST_ADMIN:
            self._first_password_path.unlink(missing_ok=True)


def _load_or_store_password(path: Path, password: str) -> str:
    """Return the password in the file, which an interrupted start may have left, or store the new one there (0600)."""
    if path_checks.exists(path):
        return path.read_text(encoding="utf-8").strip()
    durable_files.replace_file(path, f"{password}\n".encode(), failpoint_name="first-password.rename")
    return password
