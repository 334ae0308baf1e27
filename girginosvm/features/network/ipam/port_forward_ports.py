"""Loads and stores port forwards, and decides whether ports of the nodes are free for one."""

from typing import Annotated, Any, Final, Literal

import msgspec

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.parsing.host_port import is_host_port, parse_host_port
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.records import ALL_FORWARDS, IS_BEHIND_NAT, interfaces
from girginosvm.features.shared.vm_view import get_vm_state
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record, to_record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# SSH; girginosvm; VXLAN; DRBD; libvirt; the source ports of guests behind NAT, migrations and probes.
NODE_PORTS: Final = ((22, 22), (1995, 1998), (4789, 4789), (7789, 7988), (16509, 16509), (16514, 16514), (17000, 49215))
LAST_PORT: Final = 65535
# The ports of one forward. Each of them is an element of the maps in nftables on every node.
MAX_COUNT: Final = 1000


class StoredForward(Record, frozen=True, kw_only=True):
    """``count`` ports of all nodes from ``port`` on, and the interface and the first port of the VM to which they lead.

    ``by_tenant``: a tenant has made it, and so the tenants of the VM's customer may change it.
    """

    id: str
    created_index: int
    protocol: str
    port: int
    vm: str
    nic: int
    vm_port: int
    count: int = 1
    by_tenant: int = 0

    @property
    def name(self) -> str:
        """Its name in commands and events, such as tcp-2222 or udp-10000-10009."""
        return f"{self.protocol}-{self._range_from(self.port)}"

    @property
    def vm_ports(self) -> str:
        """The ports of the VM, such as 22 or 5060-5069."""
        return self._range_from(self.vm_port)

    @property
    def last_port(self) -> int:
        """The highest of its ports on the nodes."""
        return self.port + self.count - 1

    def _range_from(self, first: int) -> str:
        return str(first) if self.count == 1 else f"{first}-{first + self.count - 1}"


def forwards_of(db: Database, vm: str) -> list[StoredForward]:
    """Return the forwards of a VM, by port."""
    return db.load(StoredForward, f"SELECT * FROM {ALL_FORWARDS} WHERE vm = ? ORDER BY port, protocol", (vm,))


def find_forward(db: Database, forward: str) -> StoredForward | None:
    """Return the forward with this ID."""
    return db.load_one(StoredForward, f"SELECT * FROM {ALL_FORWARDS} WHERE id = ?", (forward,))


def insert_forward(tx: Tx, forward: StoredForward) -> None:
    """Store a forward whose ports are free, in the table that has the columns for it."""
    row = msgspec.structs.asdict(forward)
    if forward.count > 1 or forward.by_tenant:
        tx.insert("port_forward_range", **row)
    else:
        tx.insert("port_forward", **{name: value for name, value in row.items() if name not in ("count", "by_tenant")})


def delete_forward(tx: Tx, forward: str) -> None:
    """Delete the forward with this ID."""
    tx.execute("DELETE FROM port_forward WHERE id = ?", (forward,))
    tx.execute("DELETE FROM port_forward_range WHERE id = ?", (forward,))


def ports_of_nodes(db: Reader | Tx) -> list[tuple[int, int]]:
    """Return the first and the last port of each range that the nodes need themselves."""
    endpoints = [text for row in db.all("SELECT address, api FROM member ORDER BY id") for text in row.values()]
    endpoints += [*db.column("SELECT bind FROM center ORDER BY node"), *_portal_endpoints(db)]
    configured = sorted({parse_host_port(text)[1] for text in endpoints if is_host_port(text)})
    return [*NODE_PORTS, *((port, port) for port in configured)]


@since(level=4, before=lambda db: list[str]())
def _portal_endpoints(db: Reader | Tx) -> list[str]:
    return db.column("SELECT bind FROM portal_found ORDER BY node")


def overlapping(db: Database, protocol: str, first: int, last: int) -> list[StoredForward]:
    """Return the forwards that have one of the ports from ``first`` to ``last``."""
    condition = "protocol = ? AND port BETWEEN ? AND ? AND port + count > ?"
    values = (protocol, first - MAX_COUNT, last, first)
    return db.load(StoredForward, f"SELECT * FROM {ALL_FORWARDS} WHERE {condition} ORDER BY port, id", values)


def require_free(tx: Tx, forward: StoredForward) -> None:
    """Raise Conflict ``forward-port-taken`` if the nodes need one of the ports, or another forward has one.

    Raises Invalid if a range does not end at a port.
    """
    if max(forward.port, forward.vm_port) + forward.count - 1 > LAST_PORT:
        detail = phrase("this range would end beyond 65535, which is the highest port")
        raise Invalid("body-invalid", detail, errors=(field_error("/count", detail),))
    others = [
        each for each in overlapping(tx, forward.protocol, forward.port, forward.last_port) if each.id != forward.id
    ]
    needed = [
        max(first, forward.port)
        for first, last in ports_of_nodes(tx)
        if first <= forward.last_port and forward.port <= last
    ]
    if needed:
        name = f"{forward.protocol}-{min(needed)}"
        detail = phrase("cannot forward {forward}: the nodes need this port themselves", forward=name)
    elif others:
        detail = phrase(
            "{forward} is already forwarded to VM {name}",
            forward=others[0].name,
            name=get_vm_state(tx, others[0].vm).name,
        )
    else:
        return
    hint = phrase("choose another port, for example from 10000 to 16000")
    raise Conflict("forward-port-taken", detail, hint=hint, errors=(field_error("/port", detail),))


def store_imported(tx: Tx, row: dict[str, Any]) -> None:
    """Store the forward of a VM whose node joins. If its port is taken, the VM comes without it."""
    if find_forward(tx, row["id"]):  # another VM got it while this host was away
        row = row | {"id": tx.new_id()}
    forward = to_record(StoredForward, row)
    try:
        require_free(tx, forward)
    except Conflict:
        text = event_text("vm.forward-dropped", name=get_vm_state(tx, forward.vm).name, forward=forward.name)
        tx.event("vm.forward-dropped", "vm", forward.vm, text)
    else:
        insert_forward(tx, forward)


class SavedForward(msgspec.Struct, frozen=True):
    """A forward in the backup of its VM."""

    protocol: Literal["tcp", "udp"]
    port: Annotated[int, msgspec.Meta(ge=1, le=65535)]
    nic: int
    vm_port: Annotated[int, msgspec.Meta(ge=1, le=65535)]


class SavedRange(SavedForward, frozen=True):
    """A forward of several ports, or one that a tenant has made, in the backup of its VM."""

    count: Annotated[int, msgspec.Meta(ge=1, le=MAX_COUNT)]
    by_tenant: Annotated[int, msgspec.Meta(ge=0, le=1)]


def store_saved(tx: Tx, vm: str, saved: SavedForward) -> Message | None:
    """Give a restored VM the forward of its original, or return why it lacks it."""
    forward = StoredForward(id=tx.new_id(), created_index=tx.index, vm=vm, **msgspec.structs.asdict(saved))
    reason = phrase("its interface {number} is not behind NAT", number=saved.nic)
    if any(nic.n == saved.nic for nic in interfaces(tx, f"vm.id = ? AND {IS_BEHIND_NAT}", vm)):
        try:
            require_free(tx, forward)
        except (Conflict, Invalid) as problem:
            reason = phrase("{reason}", reason=problem.cause)
        else:
            insert_forward(tx, forward)
            return None
    return phrase(
        "it lacks the forward of {forward} to its port {port}: {reason}",
        forward=forward.name,
        port=saved.vm_port,
        reason=reason,
    )
