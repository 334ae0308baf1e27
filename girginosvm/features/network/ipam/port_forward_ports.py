"""Decides whether a port of the nodes is free for a forward."""

from typing import Annotated, Any, Final, Literal

import msgspec

from girginosvm.core.errors import Conflict, field_error
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.records import IS_BEHIND_NAT, interfaces
from girginosvm.features.shared.vm_view import get_vm_state
from girginosvm.state.records import Record, to_record
from girginosvm.state.tx import Tx

# SSH; girginosvm; VXLAN; DRBD; libvirt; the source ports of guests behind NAT, migrations and probes.
NODE_PORTS: Final = ((22, 22), (1995, 1998), (4789, 4789), (7789, 7988), (16509, 16509), (16514, 16514), (17000, 49215))


class StoredForward(Record, frozen=True, kw_only=True):
    """A port of all nodes, and the interface and port of the VM to which it leads."""

    id: str
    protocol: str
    port: int
    vm: str
    nic: int
    vm_port: int

    @property
    def name(self) -> str:
        """Its name in commands and events, such as tcp-2222."""
        return f"{self.protocol}-{self.port}"


def require_free(tx: Tx, forward: StoredForward) -> None:
    """Raise Conflict ``forward-port-taken`` if the nodes need the port, or another forward has it."""
    endpoints = [text for row in tx.all("SELECT address, api FROM member ORDER BY id") for text in row.values()]
    endpoints += tx.column("SELECT bind FROM center ORDER BY node")
    configured = {parse_host_port(text)[1] for text in endpoints if is_host_port(text)}
    vm = tx.value(
        "SELECT vm FROM port_forward WHERE port = ? AND protocol = ? AND id <> ?",
        (forward.port, forward.protocol, forward.id),
    )
    if forward.port in configured or any(first <= forward.port <= last for first, last in NODE_PORTS):
        detail = phrase("cannot forward {forward}: the nodes need this port themselves", forward=forward.name)
    elif vm:
        detail = phrase(
            "{forward} is already forwarded to VM {name}",
            forward=forward.name,
            name=get_vm_state(tx, vm).name,
        )
    else:
        return
    hint = phrase("choose another port, for example from 10000 to 16000")
    raise Conflict("forward-port-taken", detail, hint=hint, errors=(field_error("/port", detail),))


def store_imported(tx: Tx, row: dict[str, Any]) -> None:
    """Store the forward of a VM whose node joins. If its port is taken, the VM comes without it."""
    if tx.one("SELECT 1 FROM port_forward WHERE id = ?", (row["id"],)):  # another VM got it while this host was away
        row = row | {"id": tx.new_id()}
    forward = to_record(StoredForward, row)
    try:
        require_free(tx, forward)
    except Conflict:
        text = event_text("vm.forward-dropped", name=get_vm_state(tx, forward.vm).name, forward=forward.name)
        tx.event("vm.forward-dropped", "vm", forward.vm, text)
    else:
        tx.insert("port_forward", **row)


class SavedForward(msgspec.Struct, frozen=True):
    """A forward in the backup of its VM."""

    protocol: Literal["tcp", "udp"]
    port: Annotated[int, msgspec.Meta(ge=1, le=65535)]
    nic: int
    vm_port: Annotated[int, msgspec.Meta(ge=1, le=65535)]


def store_saved(tx: Tx, vm: str, saved: SavedForward) -> Message | None:
    """Give a restored VM the forward of its original, or return why it lacks it."""
    forward = StoredForward(id=tx.new_id(), vm=vm, **msgspec.structs.asdict(saved))
    reason = phrase("its interface {number} is not behind NAT", number=saved.nic)
    if any(nic.n == saved.nic for nic in interfaces(tx, f"vm.id = ? AND {IS_BEHIND_NAT}", vm)):
        try:
            require_free(tx, forward)
        except Conflict as conflict:
            reason = phrase("{reason}", reason=conflict.cause)
        else:
            tx.insert("port_forward", created_index=tx.index, **msgspec.structs.asdict(forward))
            return None
    return phrase(
        "it lacks the forward of {forward} to its port {port}: {reason}",
        forward=forward.name,
        port=saved.vm_port,
        reason=reason,
    )
