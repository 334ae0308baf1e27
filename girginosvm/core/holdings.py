"""A feature declares which VM, node, pool, image or network the rows of its tables need, and what becomes of the rows.

Deletions, clones, moves and joins are made from these declarations, so that they need not know any feature::

    Holding("note", vm=Delete(), clone=Copy(), join=Copy(), backup=Save(SavedNote, store), customer_change=Delete())
    Holding("export", vm=Keep(), pool=Block(phrase("exports are in it")), backup=LEFT_OUT, customer_change=Keep())

A rule applies to the rows whose column ``vm``, ``node``, ``pool``, ``image``, ``network``, ``destination`` or
``customer`` has the ID of the object, or whose column ``project`` has its name. ``where`` replaces that by another SQL
condition, in which ``?1`` is the ID.

The rules also apply to old log entries. So one that is added to a released table needs the ``level`` of the next
release. A rule for a new table needs none.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from typing import Any, Final, Literal, get_args

import msgspec

from girginosvm.core.texts.messages import Message

# Each kind is also the name of the table of its objects, which has the columns ``id`` and ``name``.
Kind = Literal["vm", "node", "pool", "image", "network", "destination", "backup_key", "customer", "project"]
KINDS: Final[tuple[Kind, ...]] = get_args(Kind)
Value = str | int | None


class Delete(msgspec.Struct, frozen=True, kw_only=True):
    """The rows are deleted. If they are VMs or networks themselves, the rules for those apply in turn."""

    where: str = ""
    level: int = 1


class Block(msgspec.Struct, frozen=True):
    """The object cannot be removed, or the node cannot join a cluster, as long as there are such rows.

    The error has ``reason``, followed by the names of the first rows. ``named_by`` is the SQL expression for a name.
    ``hint`` may be a function of the object's name.
    """

    reason: Message
    hint: Message | str | Callable[[str], Message] = ""
    named_by: str = "(SELECT name FROM vm WHERE vm.id = vm)"
    where: str = ""
    level: int = 1


class Call(msgspec.Struct, frozen=True):
    """``function(tx, id)`` changes the rows. It runs before the object is deleted, or after the VM has moved."""

    function: Callable[[Any, str], object]
    level: int = 1


class Keep(msgspec.Struct, frozen=True):
    """The rows are not touched: they outlive the object, or they go with another row."""

    level: int = 1


class Follow(msgspec.Struct, frozen=True):
    """The column ``node`` gets the new node of the VM."""

    level: int = 1


class Copy(msgspec.Struct, frozen=True, kw_only=True):
    """The rows are copied for a clone, or into the cluster that the VM's node joins.

    In a clone, the column ``id`` gets a new ID, and so do the references to it in other copied rows. A join keeps it,
    but finds pools and networks by their names. ``created_index`` becomes the index of the log entry.
    """

    # Values that the copies have in place of those of the originals.
    reset: Mapping[str, Value] = {}
    # ``store(tx, row)`` writes a copy, which is a dictionary by column. Without it, the copy is inserted.
    store: Callable[[Any, dict[str, Any]], object] | None = None
    # An SQL condition for the rows to copy, if not all of the VM.
    where: str = "true"
    # For work in progress, which a join waits for. Only a node that has lost its cluster, and so can finish nothing,
    # brings such rows along.
    wait: Block | None = None
    level: int = 1


class Save(msgspec.Struct, frozen=True):
    """The rows are settings. A backup has them, and they wait for a VM that was lost with its host or its cluster.

    ``row`` is a struct with the columns to keep. Its types check what a backup contains, which another cluster may have
    written, so later releases add only fields with defaults. ``store(tx, vm, row)`` gives one row to the VM that takes
    its original's place. It returns a remark for the user, as for a row that no longer fits, or None.
    """

    row: type[msgspec.Struct]
    store: Callable[[Any, str, Any], Message | None]
    where: str = "true"
    # For settings that only administrators make: the remark for another user, who does not get them from a backup.
    for_admins: Message | None = None


class Lose(msgspec.Struct, frozen=True):
    """No backup can bring the rows back, though a user will miss them. The restore of such a VM says so."""

    remark: Message
    where: str = "true"


class NoCopy(enum.Enum):
    """Why rows are not copied by a rule."""

    LEFT_OUT = enum.auto()
    BY_COMMAND = enum.auto()  # the command writes them itself


class WithDisks(enum.Enum):
    """When a lost VM that returns with its disks in shared pools gets rows back."""

    ANY = enum.auto()
    SAME = enum.auto()  # only if no disk was added, removed or replaced since


LEFT_OUT: Final = NoCopy.LEFT_OUT
BY_COMMAND: Final = NoCopy.BY_COMMAND
Rule = Delete | Block | Call | Keep
Rules = Rule | tuple[Rule, ...]


class Holding(msgspec.Struct, frozen=True):
    """The rules of one table. Raises TypeError if one is missing that the others call for."""

    table: str
    # What happens when the object is removed. A removal that is forced, as that of a lost node, passes over ``Block``.
    vm: Rules = ()
    node: Rules = ()
    pool: Rules = ()
    image: Rules = ()
    network: Rules = ()
    destination: Rules = ()
    backup_key: Rules = ()  # it has no name, so a hint must not be a function
    customer: Rules = ()
    project: Rules = ()  # also when its customer is removed
    # Rows that are deleted with their VM need ``clone`` and ``join``. If they also name a node, they need ``move``.
    clone: Copy | NoCopy | None = None
    join: Copy | NoCopy | Block | None = None
    move: Follow | Delete | Call | Keep | None = None
    # Ends the work that the rows stand for, when the VM is powered off or deleted by force.
    power_off: Call | None = None
    # ``give_way(tx, vm, kind)`` ends work that must not delay a request to start, stop, delete or move the VM.
    give_way: Callable[[Any, str, str], object] | None = None
    # ``host_return(tx, former, node)`` keeps rows with their host when that joins again, as a node with another ID.
    # The host has proved that it was the member ``former``. Use it for what is on that machine, or runs there.
    host_return: Callable[[Any, str, str], object] | None = None
    # ``same_name(tx, former, node)`` gives rows to the node that replaces a lost one of the same name. That may be
    # other hardware, so use it only for what an administrator has set.
    same_name: Callable[[Any, str, str], object] | None = None
    # ``orders(tx)`` withdraws what the rows would have destroyed later. It runs after a restore of the center and after
    # a recovery of the cluster: their database may lack the entry with which a user has taken such an order back.
    orders: Callable[[Any], object] | None = None
    # After a restore of the center, the rules for ``vm`` and ``node`` apply to all VMs and nodes. This one replaces
    # them: ``Delete`` takes all rows or those of its ``where``, ``Call`` gets an empty ID, and the rows that ``Keep``
    # has for a node are settings, which its host gets back when it joins.
    restore: Delete | Call | Keep | None = None
    # What a VM that is restored in the place of a lost one gets. Each table with a rule ``vm`` needs it. ``LEFT_OUT``
    # is for what no user has set, such as observed state. ``BY_COMMAND``: ``VmSpec`` or the files of a backup have it.
    backup: Save | Lose | NoCopy | None = None
    # For rows that no backup has, but that a lost VM gets back if it returns with its disks in shared pools.
    with_disks: WithDisks | None = None
    # ``node_loss(tx, node)`` saves what does not depend on the host of a node, before that node is removed as lost.
    node_loss: Callable[[Any, str], object] | None = None
    # What happens when the VM leaves its customer, alone or with its project. Each table with a rule ``vm`` needs it.
    # The next customer must not read what the former one has written, nor get what was granted to the former one.
    # ``Keep`` is for observed state, for what belongs to the disks, and for what no tenant sees.
    customer_change: Delete | Call | Keep | None = None
    # Columns that are encrypted with the cluster key. A join encrypts them again, with that of the other cluster.
    sealed: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if any(isinstance(rule, Delete | Call) for rule in self.rules("vm")):
            needed = ("clone", "join", "move") if self.node else ("clone", "join")
            if missing := [name for name in needed if getattr(self, name) is None]:
                raise TypeError(f"the rows of {self.table} belong to a VM, so they need: {', '.join(missing)}")

    def rules(self, kind: Kind) -> tuple[Rule, ...]:
        """Return the rules for the removal of an object of this kind."""
        rules: Rules = getattr(self, kind)
        return rules if isinstance(rules, tuple) else (rules,)
