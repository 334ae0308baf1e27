"""Finds the `ssh` command that leads into a VM, from the keys that the VM has got and from its networks."""

import re
import shlex
from typing import Final, Literal, NamedTuple

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import VmRef
from girginosvm.features.cluster.membership.records import find_member
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.firewall.effective_rules import EffectiveRules
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.rules import OPEN
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.network.network.records import ALL_FORWARDS, Interface, interfaces_of
from girginosvm.features.storage.image.distributions import DISTRIBUTIONS
from girginosvm.features.storage.image.records import Image, details_of, find_image, find_image_by_name
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader

_PORT: Final = 22
_DAY_OF_DOWNLOAD: Final = re.compile(r"-\d{8}(-\d+)?$")  # a later pull adds it to the name of the old image
Obstacle = Literal["", "not-set-up", "no-key", "no-login", "user-data", "no-address", "no-forward", "firewall"]
Way = Literal["", "direct", "forward", "jump"]
_WITHOUT_KEYS: Final = ("no-key", "no-login", "user-data")  # keys that are added later remove these obstacles
NOTES: Final[dict[str, str]] = {
    "not-set-up": "girginosvm has not set up a Linux user in this VM",
    "no-key": "the VM got no SSH key when it was created; use its console, or vm inject-ssh-key",
    "no-login": "the login name of its image is not known",
    "user-data": "its user-data decides which user can log in",
    "no-address": "the cluster has not assigned an address to this VM",
    "no-forward": "the VM is in a VPC; forward a port to its port 22 with net forward create",
    "firewall": "its firewall does not allow port 22",
    "jump": "its network is NAT, so the command needs a login on its node; or forward a port with net forward create",
}


class SshCommand(msgspec.Struct, frozen=True, kw_only=True):
    """``command`` is empty if none is known to fit, and ``obstacle`` then says why. ``way``: `direct`, through a
    `forward` of a port, or by a `jump` over the VM's node. ``note`` explains the obstacle or the jump in English,
    and says if the VM's node is unreachable."""

    command: str = ""
    user: str = ""
    way: Way = ""
    obstacle: Obstacle = ""
    note: str = ""


@action(
    "GET /v1/vms/{vm}/ssh-command",
    cli="vm ssh-command",
    permission="vm.read",
    summary="Show the ssh command for logging in to a VM",
    response=SshCommand,
    examples=("girginosvm vm show --ssh web01",),
)
class ShowSshCommand(AgentRequest, frozen=True, kw_only=True):
    """The command is derived from the login name of the image, the keys and the user-data, the networks, forwarded
    ports and the firewall. The guest is not asked, so changes inside it are not known."""

    vm: VmRef


class Login(NamedTuple):
    """The user that has a key, or why none is known."""

    user: str = ""
    obstacle: Obstacle = ""


class _Path(NamedTuple):
    way: Way
    options: tuple[str, ...]
    address: str


def _image_of(reader: Reader, vm: Vm) -> Image | None:
    """A restored VM, or a full copy whose image was deleted, knows only the name. Another customer's does not count."""
    if own := find_image(reader, vm.image):
        return own
    named = find_image_by_name(reader, vm.image_name)
    if named and named.customer:
        customer = reader.value("SELECT customer FROM project WHERE name = ?", (vm.project,))
        return named if named.customer == customer else None
    return named


def image_login(reader: Reader, vm: Vm) -> str:
    """Return the login name of a VM's image, or an empty string if it is not known."""
    image = _image_of(reader, vm)
    login = details_of(reader, image.id).login if image else ""
    if login or (image and image.id == vm.image):
        return login
    entry = DISTRIBUTIONS.get(_DAY_OF_DOWNLOAD.sub("", vm.image_name))
    return entry.login if entry else ""


def default_login(reader: Reader, vm: Vm) -> Login:
    """Return the user that has the keys of a VM, unless its user-data changes that."""
    options, image = get_options(reader, vm.id), _image_of(reader, vm)
    if vm.adopted or options.was_adopted or options.os == "windows" or (image and image.is_iso):
        return Login(obstacle="not-set-up")
    if vm.ssh_keys == "[]":
        return Login(obstacle="no-key")
    user = image_login(reader, vm)
    return Login(user, "" if user else "no-login")


def describe_command(reader: Reader, vm: Vm, login: Login, *, forward_host: str | None = None) -> SshCommand:
    """Return the command for a user of a VM.

    Tenants must not learn the address of a node. For them, ``forward_host`` is where forwarded ports are, or empty.
    """
    if login.obstacle in _WITHOUT_KEYS and (user := get_options(reader, vm.id).added_keys_user):
        login = Login(user)
    if login.obstacle:
        return SshCommand(obstacle=login.obstacle, note=NOTES[login.obstacle])
    nics = [nic for nic in sorted(interfaces_of(reader, vm.id), key=lambda nic: nic.n) if nic.primary]
    open_nics = [nic for nic in nics if _firewall_allows(reader, vm.id, nic)]
    node = _node_address(reader, vm.node) if forward_host is None else ""
    paths = [path for nic in open_nics for path in _paths(reader, nic, node, forward_host or node)]
    if not paths:
        obstacle: Obstacle = "no-forward" if open_nics else "firewall" if nics else "no-address"
        return SshCommand(user=login.user, obstacle=obstacle, note=NOTES[obstacle])
    way, options, address = min(paths, key=lambda path: ("direct", "forward", "jump").index(path.way))
    command = shlex.join(("ssh", *options, f"{login.user}@{address}"))
    return SshCommand(command=command, user=login.user, way=way, note=NOTES.get(way, ""))


def with_operator_notes(reader: Reader, vm: Vm, found: SshCommand) -> SshCommand:
    """Add to the note what only operators may know: the image that lacks a login name, and an unreachable node."""
    notes = [found.note]
    if found.obstacle == "no-login" and (image := _image_of(reader, vm)):
        notes.append(f"set it with image set {shlex.quote(image.name)} --login USER")
    if vm.node in nodes.unreachable_nodes(reader):
        node = nodes.node_name(reader, vm.node)
        notes.insert(0, f"its node {node} is unreachable, so the VM may not answer (see girginosvm status --incident)")
    return msgspec.structs.replace(found, note="; ".join(filter(None, notes)))


def _paths(reader: Reader, nic: Interface, node: str, forward_host: str) -> list[_Path]:
    """A node reaches its own NAT networks, but not the guests in a VPC. Ports are forwarded for IPv4 only."""
    address = nic.address or guest_address(nic.address6)
    if nic.network.kind in ("bridge", "routed"):
        return [_Path("direct", (), address)]
    paths = []
    port = reader.value(
        f"SELECT min(port + ?1 - vm_port) FROM {ALL_FORWARDS} "
        "WHERE vm = ?2 AND nic = ?3 AND protocol = 'tcp' AND ?1 BETWEEN vm_port AND vm_port + count - 1",
        (_PORT, nic.vm, nic.n),
    )
    if port and nic.address and nic.network.gateway and forward_host and ":" not in forward_host:
        paths.append(_Path("forward", ("-p", str(port)), forward_host))
    if nic.network.kind == "nat" and node:
        paths.append(_Path("jump", ("-J", f"root@[{node}]" if ":" in node else f"root@{node}"), address))
    return paths


def _node_address(reader: Reader, node: str) -> str:
    member = find_member(reader, node)
    return (member.api.rpartition(":")[0].strip("[]") if member else "") or next(
        iter(nodes.addresses(reader, node)), ""
    )


def _firewall_allows(reader: Reader, vm: str, nic: Interface) -> bool:
    """Return whether some client may connect to port 22."""
    stored, effective = find_firewall(reader, vm), EffectiveRules(reader)
    policy = stored.policy_at(reader.log_time_ms) if stored else OPEN
    rules, _ = effective.for_host(policy, effective.enforced_groups(vm), nic.network.id)
    for rule in rules:
        has_port = not rule.ports or any(first <= _PORT <= last for first, last in rule.ports)
        if rule.direction == "in" and rule.protocol in ("any", "tcp") and has_port and rule.remote != ():
            if rule.action == "accept":
                return True
            if rule.remote is None:
                return False
    return True
