"""Commands and queries for security groups, which hold rules that several VMs share."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, ListQuery, Query, action
from girginosvm.core.errors import InUse, NotFound
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall.commands import Document, Rules
from girginosvm.features.network.firewall.records import StoredGroup, group_named
from girginosvm.features.network.firewall.rules import FirewallRule, invalid, named_groups
from girginosvm.features.network.firewall.service import require_groups
from girginosvm.features.network.firewall.size_limit import require_room_in_group
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

GroupRef = Annotated[NameOrId, field("Security group, by name or ID.", resource="group")]


class SecurityGroup(msgspec.Struct, frozen=True):
    """A security group, with the names of its VMs. ``enforced``: its rules come first on the VMs of customers: of those
    in ``enforced_only``, or else of all but those in ``enforced_except``."""

    id: str
    name: str
    vms: list[str]
    rules: tuple[FirewallRule, ...]
    enforced: bool = False
    enforced_only: list[str] = []
    enforced_except: list[str] = []


class SecurityGroups(msgspec.Struct, frozen=True):
    """A page of security groups."""

    items: list[SecurityGroup]
    next: str
    applied_index: int


def find_id(reader: Reader, text: str) -> str | None:
    """Find a group by id or name."""
    group: str | None = reader.value("SELECT id FROM security_group WHERE ? IN (id, name) ORDER BY id", (text,))
    return group


def get_group(db: Database, group: str) -> StoredGroup:
    """Return the security group with this ID. Raises NotFound ``group-missing``."""
    found = db.load_one(StoredGroup, "SELECT * FROM security_group WHERE id = ?", (group,))
    if found is None:
        raise NotFound("group-missing", phrase("there is no security group {group}", group=group))
    return found


class _Use(Record, frozen=True, kw_only=True):
    """A VM that is a member of a group, or only names it in a rule."""

    vm_name: str
    is_member: bool


def _uses(db: Database, name: str) -> list[_Use]:
    sql = "SELECT vm.name AS vm_name, is_member FROM security_group_use u JOIN vm ON vm.id = u.vm WHERE u.name = ?"
    return db.load(_Use, sql + " ORDER BY vm.name, vm.id", (name,))


def to_response(db: Database, group: StoredGroup) -> SecurityGroup:
    """Return a group as the API shows it."""
    members = [use.vm_name for use in _uses(db, group.name) if use.is_member]
    sql = "SELECT c.name FROM enforced_group e JOIN customer c ON c.id = e.customer WHERE e.name = ? AND applies = ?"
    only, exempt = (db.column(f"{sql} ORDER BY c.name", (group.name, applies)) for applies in (1, 0))
    return SecurityGroup(group.id, group.name, members, group.rules, _is_enforced(db, group.name), only, exempt)


def _is_enforced(db: Database, name: str) -> bool:
    return db.one("SELECT 1 FROM enforced_group WHERE name = ? LIMIT 1", (name,)) is not None


@action(
    "GET /v1/security-groups",
    cli="fw group list",
    permission="firewall.read",
    summary="List security groups",
    response=SecurityGroups,
)
class ListGroups(ListQuery, frozen=True, kw_only=True):
    """A security group has firewall rules that several VMs share."""

    def fetch(self, reader: Reader) -> SecurityGroups:
        columns = {"id": "id", "name": "name"}
        groups, cursor = load_page(StoredGroup, reader, "SELECT * FROM security_group", columns, self)
        return SecurityGroups([to_response(reader, group) for group in groups], cursor, reader.applied_index)


@action(
    "GET /v1/security-groups/{group}",
    cli="fw group show",
    permission="firewall.read",
    summary="Show a security group",
    response=SecurityGroup,
)
class ShowGroup(Query, frozen=True, kw_only=True):
    """Its rules and its VMs."""

    etag_rows = (("security_group", "id"),)
    group: GroupRef

    def fetch(self, reader: Reader) -> SecurityGroup:
        return to_response(reader, get_group(reader, self.group))


@action(
    "POST /v1/security-groups",
    cli="fw group set",
    permission="firewall.change",
    summary="Create a security group, or replace its rules",
    audit="set security group {name}",
    response=dict[str, str | int],
    levels=(2,),
    positionals=("name",),
    examples=("girginosvm fw group set admins --file rules.json",),
)
class SetGroup(Command, frozen=True, kw_only=True):
    """The rules apply to all its VMs at once. A VM joins with `fw set VM --group NAME`."""

    name: Annotated[Name, field("Name of the group.")]
    document: Document = ""
    rules: Rules = None

    def apply(self, tx: Tx) -> dict[str, str | int]:
        existing = group_named(tx, self.name)
        if existing is not None and self.rules is None:
            raise invalid(
                "/rules",
                phrase("security group {name} exists; give its new rules with --file or --rule", name=self.name),
            )
        require_room_in_group(tx, self.name, self.rules or ())
        group, rules = existing.id if existing else tx.new_id(), msgspec.json.encode(self.rules or ()).decode()
        tx.execute(
            "INSERT INTO security_group VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE SET rules = excluded.rules",
            (group, tx.index, self.name, rules),
        )
        require_groups(tx, dict.fromkeys(named_groups(self.rules or ())))
        count = tx.execute(
            "UPDATE firewall SET revision = revision + 1 WHERE vm IN "
            "(SELECT vm FROM security_group_use WHERE name = ? AND is_member)",
            (self.name,),
        )
        tx.event("group.set", "group", group, event_text("group.set", name=self.name), rules=rules)
        return {"group": group, "name": self.name, "vms": count}


@action(
    "DELETE /v1/security-groups/{group}",
    cli="fw group rm",
    permission="firewall.change",
    summary="Delete an unused security group",
    audit="delete security group {group}",
    response=dict[str, str],
    levels=(2,),
)
class RemoveGroup(Command, frozen=True, kw_only=True):
    """The group must have no VMs, and no rule may refer to it."""

    group: GroupRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_group(tx, self.group).name
        if _is_enforced(tx, name):
            detail = phrase("cannot delete security group {name}: it is enforced for customers", name=name)
            raise InUse("group-in-use", detail, hint=f"girginosvm fw group set --no-enforce {name}")
        tx.execute("DELETE FROM security_group WHERE id = ?", (self.group,))
        others = tx.load(StoredGroup, "SELECT * FROM security_group WHERE instr(rules, ?) ORDER BY id", (name,))
        users = [f"VM {use.vm_name}" for use in _uses(tx, name)]
        users += [f"group {other.name}" for other in others if name in named_groups(other.rules)]
        if users:
            raise InUse(
                "group-in-use",
                phrase(
                    "cannot delete security group {name}: it is used by {users}", name=name, users=", ".join(users[:5])
                ),
            )
        tx.event("group.removed", "group", self.group, event_text("group.removed", name=name))
        return {"group": self.group}


def insert_group(tx: Tx, name: str, rules: tuple[FirewallRule, ...]) -> str:
    """Add a security group that a host has brought, and return its ID."""
    group, text = tx.new_id(), msgspec.json.encode(rules).decode()
    tx.insert("security_group", id=group, created_index=tx.index, name=name, rules=text)
    return group
