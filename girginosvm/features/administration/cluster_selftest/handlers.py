"""Builds the guest before a run begins, and asks guests of the test for other nodes."""

from __future__ import annotations

import hashlib
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest.commands import BeginClusterSelftest, StartClusterSelftest
from girginosvm.features.administration.cluster_selftest.queries import AskSelftestGuest, SelftestGuest
from girginosvm.features.administration.cluster_selftest.records import is_own_vm
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.trial.guest_image import image_file


async def _begin(context: NodeContext, command: StartClusterSelftest, actor: Actor) -> Command:
    sha256, size_bytes = describe_guest()
    return BeginClusterSelftest(networks=command.networks, sha256=sha256, size_bytes=size_bytes)


def describe_guest() -> tuple[str, int]:
    """Return the checksum and the size of the image that the VMs of the test boot."""
    image = image_file()
    return hashlib.sha256(image).hexdigest(), len(image)


async def _ask_guest(context: NodeContext, request: AskSelftestGuest, actor: Actor) -> SelftestGuest:
    """The question is typed into the serial console, so the VM must be one of the test."""
    if not await context.read(lambda reader: is_own_vm(reader, request.id)):
        raise NotFound("vm-missing", phrase("there is no VM {vm}", vm=request.id))
    answer = await context.host.trials.ask_guest(request.id, "read")
    return SelftestGuest(answer.marker, answer.disk_bytes)


HANDLERS: Final[dict[type, object]] = {StartClusterSelftest: _begin, AskSelftestGuest: _ask_guest}
