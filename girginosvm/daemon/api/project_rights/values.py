"""Refuses those values of open fields that would reach beyond a project."""

from __future__ import annotations

from girginosvm.core.access import Actor
from girginosvm.core.action import Request
from girginosvm.core.errors import Forbidden, NotFound, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.offered import usable
from girginosvm.features.administration.batch.cancellation import CancelOperation
from girginosvm.features.backup.vm_backup.commands import CancelVmBackup, RemoveVmBackup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.queries import PreviewRestore
from girginosvm.features.backup.vm_summary.placement_preview import PreviewPlacement
from girginosvm.features.cluster.node.tags import nodes_with
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.rules import named_groups
from girginosvm.features.network.firewall.service import get_firewall
from girginosvm.features.vm.order.locations import allowed_locations
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.state.reader import Reader


def closed_field(name: str, value: str = "") -> Forbidden:
    """Return the error for a field, or for one of its values, that users of projects cannot set."""
    what = f"{name}={value}" if value else name
    detail = phrase("{what} needs a role in the whole cluster; a role in a project is not enough", what=what)
    hint = phrase("leave it out, or ask an administrator")
    return Forbidden("permission-missing", detail, hint=hint, errors=(field_error(f"/{name}", detail),))


def require_open_values(reader: Reader, request: Request, actor: Actor) -> None:
    """Refuse a request with such a value. It has IDs for names, and its objects are those of the actor's projects."""
    match request:
        case SetFirewall():
            _require_no_new_group(reader, request)
        case AddSchedule(what="drill"):
            raise closed_field("action", "drill")
        case CreateVm() | PreviewPlacement() if request.node:
            _require_node_of_plan(reader, request.node, request.plan)
        case RestoreBackup():
            _require_usable_networks(reader, request.backup, list(request.networks))
        case PreviewRestore():
            _require_usable_networks(reader, request.backup, request.networks.split(","))
        case CancelOperation():  # that of somebody else may be the evacuation of a host
            _require_own_operation(reader, request.operation, actor)
        case CancelVmBackup():
            if operation := reader.value("SELECT operation FROM backup_run WHERE vm = ?", (request.vm,)):
                _require_own_operation(reader, operation, actor)
        case RemoveVmBackup() if reader.value("SELECT policy FROM vm_backup WHERE id = ?", (request.backup,)):
            detail = phrase("with a role in a project, you cannot delete a backup that a policy has made")
            raise Forbidden("permission-missing", detail)


def _require_node_of_plan(reader: Reader, node: str, plan: str) -> None:
    """A team may name the node of its retained disk. Only an operator may name one outside the locations of a plan."""
    if (locations := allowed_locations(reader, plan, "")) and node not in nodes_with(reader, locations):
        raise closed_field("node")


def _require_own_operation(reader: Reader, operation: str, actor: Actor) -> None:
    if reader.value("SELECT actor_id FROM operation WHERE id = ?", (operation,)) != actor.id:
        detail = phrase("with a role in a project, you can cancel only your own operations")
        raise Forbidden("permission-missing", detail)


def _require_no_new_group(reader: Reader, command: SetFirewall) -> None:
    """Refuse a further security group: the firewalls of other projects may trust its members."""
    present = get_firewall(reader, command.vm).policy_at(reader.log_time_ms)
    if joined := set(command.groups or ()) - set(present.groups):
        raise closed_field("groups", min(joined))
    if named := set(named_groups(command.rules or ())) - set(named_groups(present.rules)):
        raise closed_field("rules", min(named))


def _require_usable_networks(reader: Reader, backup: str, pairs: list[str]) -> None:
    """Answer for a network that the project may not use as for one that does not exist."""
    networks = usable(reader, "network", reader.value("SELECT project FROM vm_backup WHERE id = ?", (backup,)) or "")
    for pair in pairs:
        name = pair.partition("=")[2].strip().lower()
        if name and name not in (*networks, *networks.values()):
            detail = phrase("there is no network {name}", name=name)
            raise NotFound("network-missing", detail, errors=(field_error("/networks", detail),))
