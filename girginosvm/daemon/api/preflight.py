"""Checks that need this node or another server, made before a command enters the log.

The state machine cannot make them: every node has to come to the same result there.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Forbidden, NoQuorum, SafetyCheckFailed, field_error
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.acme_commands import LETS_ENCRYPT, OrderCertificate, StoreAcmeAccount
from girginosvm.features.access.center.certificate_commands import SetCertificate, StoreCertificate, check_names
from girginosvm.features.access.portal.certificate_commands import SetPortalCertificate, StorePortalCertificate
from girginosvm.features.cluster.membership import removal_preview
from girginosvm.features.cluster.membership import service as members
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.commands import CreateReplicas, PrepareVm
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared.context import NodeContext, ReadFn
from girginosvm.features.shared.needed_copies import needed_copy_error, vms_that_need
from girginosvm.features.storage.image.commands import PullImage, RecordImage
from girginosvm.features.storage.image.service import get_image
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.repair.root_password_handlers import hash_password, windows_password
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.user_data import normalize_user_data
from girginosvm.http.certificates import public_certificate
from girginosvm.hypervisor.storage import pool_directory
from girginosvm.hypervisor.storage.mirror_catalogue import find_image
from girginosvm.hypervisor.storage.mirror_client import is_trusted, validate_source
from girginosvm.state.reader import Reader


async def check_new_vm(command: CreateVm, actor: Actor, context: NodeContext) -> Command:
    """Check what the guest of a new VM gets, by the rules of its system."""
    image = await context.read(lambda reader: get_image(reader, command.image))
    return await check_user_data(command, actor, image.os if command.os == "auto" else command.os)


async def check_user_data(command: CreateVm, _: Actor, os: str = "linux") -> Command:
    """Check the SSH keys and the user-data, and normalize both. Replace the password by its hash.

    This is the last chance: in the log the user-data is encrypted, and an error on the VM's node would come too late.
    """
    keys = parse_authorized_keys(command.ssh_keys)
    text = command.user_data and await asyncio.to_thread(
        normalize_user_data, command.user_data, has_keys=bool(keys), os=os
    )
    if os == "windows":
        password = command.password and windows_password(command.password)
    else:
        password = command.password and await asyncio.to_thread(hash_password, command.password, text)
    return msgspec.structs.replace(command, ssh_keys=keys, user_data=text, password=password)


async def read_certificate(command: SetCertificate, _: Actor, context: NodeContext) -> Command:
    """Read the certificate and the key that a user has given, and return the command that stores them."""
    certificate = await asyncio.to_thread(
        public_certificate.read_certificate, command.cert, command.key, now_ms=context.clock.wall_ms()
    )
    await context.read(lambda reader: check_names(reader, certificate.names))
    return StoreCertificate(source="file", **msgspec.structs.asdict(certificate))


async def read_portal_certificate(command: SetPortalCertificate, context: NodeContext) -> Command:
    """Read the certificate and the key of the tenant portal, and return the command that stores them."""
    certificate = await asyncio.to_thread(
        public_certificate.read_certificate, command.cert, command.key, now_ms=context.clock.wall_ms()
    )
    return StorePortalCertificate(**msgspec.structs.asdict(certificate))


async def order_certificate(command: OrderCertificate, _: Actor, context: NodeContext) -> Command:
    """Ask the CA for its terms, and return the command that stores the account.

    An account that exists is used again: CAs limit the number of new ones. Its terms were accepted before.
    """
    from girginosvm.http.certificates.acme_client import AcmeClient, create_key  # its libraries take 10 MB

    def load(reader: Reader) -> certificates.AcmeAccount | None:
        certificates.require_dns_names(reader)
        return certificates.get_account(reader)

    account: certificates.AcmeAccount | None = await context.read(load)
    directory = command.directory or (account.directory if account else LETS_ENCRYPT)
    email = command.email or (account.email if account and account.directory == directory else "")
    is_same = account is not None and (account.directory, account.email) == (directory, email)
    if account is not None and is_same and not command.eab_kid:
        return StoreAcmeAccount(email=email, directory=directory, key=context.decrypt(account.sealed_key))
    key = create_key()
    client = await asyncio.to_thread(AcmeClient, directory, key, email)
    terms = await asyncio.to_thread(client.terms_of_service)
    if terms and not command.agree_tos:
        detail = phrase("the CA requires that you accept its terms of service: {terms}", terms=terms)
        raise SafetyCheckFailed("acme-terms", detail, hint="--agree-tos")
    await asyncio.to_thread(client.create_account, command.eab_kid, command.eab_hmac_key)
    return StoreAcmeAccount(email=email, directory=directory, key=key)


async def add_pool(command: AddPool, actor: Actor, context: NodeContext) -> Command:
    """Check that a pool's directory can be used on this node. The other nodes check their own directory later.

    A volume group is not checked, since it can be on other nodes only. Neither is a joining node: its pools already
    have disks.
    """
    if actor.kind == "node" or command.volume_group:
        return command
    command.check_path()
    if not (context.settings.fake_host or context.settings.witness):
        path = Path(context.host_path(command.path))
        if reason := await asyncio.to_thread(pool_directory.unsuitable_reason, path, Path(context.settings.root)):
            raise Conflict("pool-unsuitable", reason, errors=(field_error("/path", reason),))
    return command


async def create_replicas(command: PrepareVm, _: Actor) -> Command:
    """Return the command that replicates the disks, with a new secret for the connection of both nodes."""
    return CreateReplicas(
        vm=command.vm,
        target=command.target,
        failover_only=command.failover_only,
        secret=secrets.token_hex(replicas.SECRET_BYTES),
    )


def default_to_this_node(node: str) -> Callable[[Any, Actor], Awaitable[Command]]:
    """Return a check that fills in this node if the command names none."""

    async def set_node(command: Any, _: Actor) -> Command:
        return command if command.node else msgspec.structs.replace(command, node=node)  # type: ignore[no-any-return]

    return set_node


def require_node_down(
    query_database: ReadFn, is_isolated: Callable[[], Awaitable[bool]]
) -> Callable[[Any, Actor], Awaitable[Command]]:
    """Return the check of ``membership remove --lost``: the leader must not reach the node.

    Otherwise its VMs would keep running unmanaged, while their names and addresses are given to others.
    """

    async def check(command: Any, _: Actor) -> Command:
        if command.lost:
            isolated = await is_isolated()
            await query_database(lambda reader: check_node_down(reader, command.member, isolated=isolated))
        return command  # type: ignore[no-any-return]

    return check


def check_node_down(reader: Reader, member: str, *, isolated: bool) -> None:
    """Raise SafetyCheckFailed ``node-answers`` if the leader reaches a member that has VMs, and ``replica-needed`` if
    it reaches one whose copy a VM depends on.

    Raises NoQuorum ``no-leader`` if this node is ``isolated``: then it does not know whether the member is reachable.
    """
    if movable := replicas.names_of_vms_to_take_over(reader, member):
        raise SafetyCheckFailed(
            "vm-has-copy",
            phrase(
                "the node was not removed: another node has the disks of its VM {movable}, and can run it",
                movable=movable[0],
            ),
            hint=f"girginosvm drbd promote {movable[0]}",
        )
    vms = nodes.vm_names_on(reader, member)
    is_online = members.membership_of(reader, member) == "member" and member not in nodes.unreachable_nodes(reader)
    for vm in vms_that_need(reader, member) if is_online else ():
        raise needed_copy_error(vm.name, vm.node_name, nodes.node_name(reader, member))
    if vms and is_online:
        if isolated:
            raise NoQuorum(
                "no-leader",
                phrase(
                    "the node was not removed: the cluster has no leader that could check whether it is switched off"
                ),
                hint=phrase(
                    "girginosvm quorum shows which voting nodes are unreachable; start them, or repair the network"
                ),
                retry_after_s=1,
            )
        raise SafetyCheckFailed(
            "node-answers",
            phrase(
                "cannot remove node {name}: it is online and has {vms}, which would keep running unmanaged",
                name=removal_preview.removed_name(reader, member)[0],
                vms=removal_preview.format_vm_count(vms),
            ),
            hint=phrase(
                "switch the host off for good, wait until girginosvm node list shows it as unreachable, then repeat"
            ),
        )


async def resolve_image(command: PullImage, actor: Actor, context: NodeContext) -> Command:
    """Look up an image in the mirror's catalogue and return the command that records it.

    Raises Forbidden ``source-forbidden`` unless an administrator asks, or the node's settings name the source: the node
    connects to it.
    """
    allowed_sources = context.settings.allowed_image_sources()
    mirror = command.source or context.settings.image_mirror
    is_allowed = not command.source or is_trusted(validate_source(command.source), allowed_sources)
    if not is_allowed and actor.role is not Role.ADMIN:
        raise Forbidden(
            "source-forbidden",
            phrase(
                "{actor} (role {role}) may not use the source {source}: only administrators may use sources that are "
                "not in the node's settings image_mirror and image_sources",
                actor=actor.name,
                role=actor.role.value,
                source=command.source,
            ),
        )
    entry = await find_image(
        mirror,
        command.name,
        trust_key=context.settings.image_trust_key,
        insecure=command.insecure,
        trusted=allowed_sources,
    )
    image = entry.image
    return RecordImage(
        name=image.name,
        node=context.node,
        source=entry.source,
        sha256=image.sha256,
        size_bytes=image.size,
        virtual_bytes=image.virtual_size,
        format=image.format,
        version=image.version,
        min_disk_gb=image.min_disk_gb,
        firmware=image.firmware,
        signed=entry.signed,
    )
