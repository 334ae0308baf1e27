"""The driver ``GuestAgents`` of a real host."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.managed_domains import require_running

_ANSWER_TIMEOUT_S: Final = 30


class LibvirtGuestAgents:
    """The interface ``GuestAgents``."""

    def __init__(self, connection: LibvirtConnection) -> None:
        self._connection = connection

    async def add_ssh_keys(self, vm: str, user: str, keys: tuple[str, ...]) -> None:
        """See ``GuestAgents``."""
        append = libvirt.VIR_DOMAIN_AUTHORIZED_SSH_KEYS_SET_APPEND
        await self._ask(vm, "add the SSH keys", lambda domain: domain.authorizedSSHKeysSet(user, list(keys), append))

    async def set_password(self, vm: str, user: str, password: str) -> None:
        """See ``GuestAgents``."""
        await self._ask(vm, "set the password", lambda domain: domain.setUserPassword(user, password, 0))

    async def _ask(self, vm: str, what: str, request: Callable[[Any], object]) -> None:
        def call(connection: Any) -> None:
            domain = require_running(connection, vm)
            domain.agentSetResponseTimeout(_ANSWER_TIMEOUT_S, 0)  # by default libvirt waits forever
            try:
                request(domain)
            except libvirt.libvirtError as error:
                reason = " ".join(str(error).split())[:500]
                raise HostError("guest-agent-failed", f"the guest agent did not {what}: {reason}") from error

        await self._connection.call_separately(f"asking the guest agent of {vm}", call, timeout_s=3 * _ANSWER_TIMEOUT_S)
