"""The manifest of a feature, and the registry of all features that the other packages use."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

import msgspec

from girginosvm.core import access, feature_levels
from girginosvm.core.action import AgentRequest, Command, Query, Request
from girginosvm.core.holdings import Holding
from girginosvm.core.host import host_types
from girginosvm.core.tenant_actions import TenantApi
from girginosvm.core.texts import messages

# Types of ``core`` whose name in the API and in the log is not the name of their class.
_SCHEMA_NAMES: Final[dict[type, str]] = {
    messages.Message: "Said",
    host_types.ObservedDomain: "FoundDomain",
    host_types.ObservedNic: "FoundNic",
    host_types.PowerState: "Power",
}


class Backfill(msgspec.Struct, frozen=True):
    """The work of a schema change for the rows that ``table`` has already. Later log entries do it in batches.

    ``sql`` is one statement for the rows whose ``key`` is ``BETWEEN ?1 AND ?2``. That column has an index, a text or a
    number in each row, and few rows with the same value. Other commands run between two batches.
    """

    table: str
    key: str
    sql: str


class SchemaChange(msgspec.Struct, frozen=True):
    """One step in the history of a feature's tables.

    It never changes after its release: a golden file contains its checksum. It runs when the cluster reaches the
    feature level ``level``. From level 4 on, work that grows with the number of rows belongs into ``backfill``.
    """

    number: int
    sql: str
    level: int = 1
    backfill: Backfill | None = None


class AfterCommand(msgspec.Struct, frozen=True):
    """``function(tx, command)`` runs after each command that has changed ``table``, and may still refuse it.

    The table is a queue of the feature: its triggers add what has changed, and the function empties it. So the function
    never runs below the feature level of the table, and costs other commands nothing.
    """

    table: str
    function: Callable[[Any, Command], None]


class Feature(msgspec.Struct, frozen=True):
    """Everything that the other packages need to know about a feature."""

    name: str
    # For each resource: a function ``(reader, name or id) -> id | None``.
    resolvers: dict[str, Callable[[Any, str], str | None]] = {}
    # For each resource: a query for the ids and names of its objects, to find one by the beginning of its id.
    object_names: dict[str, str] = {}
    actions: tuple[type[Request], ...] = ()
    # Routes for tenants, which only the tenant portal reaches. ``handlers`` has those of their agent requests.
    tenant_api: TenantApi = TenantApi()
    schema: tuple[SchemaChange, ...] = ()
    # Answer types whose name in OpenAPI is not the name of their class.
    schema_names: dict[type, str] = {}
    # Permissions that only administrators have: ``resource.verb``, or ``resource`` for all of them.
    admin_permissions: tuple[str, ...] = ()
    # The texts of the event log, by event kind. A kind may have several: ``kind``, ``kind.variant``.
    event_messages: dict[str, str] = {}
    # For each table that refers to a VM, node, pool, image or network: what becomes of its rows. A table comes after
    # those whose rows it needs.
    holdings: tuple[Holding, ...] = ()
    # ``(tx, command)`` runs before every command, from feature level 3 on, and may refuse it.
    before_command: Callable[[Any, Command], None] | None = None
    after_command: AfterCommand | None = None
    # ``(state, snapshot, node)``: whether the node was removed and has data that is missing in the snapshot.
    deletes_node: Callable[[Any, Any, str], bool] = lambda *_: False
    # Creates the reconcilers from the agent's ``NodeContext``. It imports them itself, so that other processes do not
    # load them.
    reconcilers: Callable[[Any], tuple[Any, ...]] = lambda _: ()
    # They start before the cluster has a quorum. The others wait until this node can write.
    starts_without_quorum: bool = False
    # Returns functions ``(context, request, actor)`` by the type of the request, which is authorized and has ids in
    # place of names. That of an agent request returns the answer. That of a command is its preflight check, and
    # returns the command that enters the log. It imports them itself.
    handlers: Callable[[], dict[Any, Any]] = dict


class Registry:
    """All features, indexed for the other packages.

    ``is_tested`` skips the checks of feature levels, which take a tenth of the start of a process. Tests run them.
    ``level`` is the highest feature level that this release supports. Raises TypeError if a manifest contradicts itself
    or needs a higher level. Registers permissions in ``core.access`` and event texts in ``core.texts.messages``.
    """

    def __init__(
        self,
        features: Iterable[Feature],
        *,
        level: int = feature_levels.HIGHEST_SUPPORTED,
        is_tested: bool = False,
    ) -> None:
        self.level = level
        self.features: tuple[Feature, ...] = tuple(features)
        self.actions: tuple[type[Request], ...] = tuple(kind for feature in self.features for kind in feature.actions)
        self.commands: dict[str, type[Command]] = _index_by_name(self.actions, Command)
        self.queries: dict[str, type[Query]] = _index_by_name(self.actions, Query)
        self.agent_requests: dict[str, type[AgentRequest]] = _index_by_name(self.actions, AgentRequest)
        self.schema_names = {kind.__name__: kind.action.name for kind in self.actions}
        self.schema_names |= {kind.__name__: name for kind, name in _SCHEMA_NAMES.items()}
        for feature in self.features:
            self.schema_names |= {kind.__name__: name for kind, name in feature.schema_names.items()}
        self.resolvers: dict[str, Callable[[Any, str], str | None]] = {
            resource: resolver for feature in self.features for resource, resolver in feature.resolvers.items()
        }
        self.object_names: dict[str, str] = {
            resource: sql for feature in self.features for resource, sql in feature.object_names.items()
        }
        self.holdings = tuple(holding for feature in self.features for holding in feature.holdings)
        self.backfills = _backfills(self.features)
        tenant_apis = [feature.tenant_api for feature in self.features]
        self.tenant_actions = tuple(kind for api in tenant_apis for kind in api.actions)
        self.tenant_resolvers = {name: resolver for api in tenant_apis for name, resolver in api.resolvers.items()}
        self.filter_tenant_error = next((api.filter_error for api in tenant_apis if api.filter_error), None)
        commands = () if is_tested else self.commands.values()
        errors = [error for kind in commands for error in feature_levels.validate_levels(kind, level)]
        errors += [error for feature in self.features for error in _check_schema_levels(feature, level)]
        errors += _register_permissions(self.features)
        if errors:
            raise TypeError("; ".join(errors))
        for feature in self.features:
            messages.register_event_messages(feature.event_messages)

    def handlers(self, base: type) -> dict[Any, Any]:
        """The handlers of all features for agent requests, for commands, or for the tasks of VMs."""
        pairs = (pair for feature in self.features for pair in feature.handlers().items())
        return {kind: handler for kind, handler in pairs if issubclass(kind, base)}

    def deletes_node(self, state: Any, snapshot: Any, node: str) -> bool:
        """Whether ``node`` would lose data that only it has if ``snapshot`` replaced its state. Both are readers."""
        return any(feature.deletes_node(state, snapshot, node) for feature in self.features)


def _backfills(features: tuple[Feature, ...]) -> dict[str, Backfill]:
    """Return the backfills by the name of their schema change, in an order that no later release changes."""
    changes = [(feature.name, change) for feature in features for change in feature.schema]
    changes.sort(key=lambda pair: (pair[1].level, pair[0], pair[1].number))
    return {f"{name}.{change.number}": change.backfill for name, change in changes if change.backfill}


def _register_permissions(features: tuple[Feature, ...]) -> list[str]:
    """Register the permissions of all actions. Returns an error for each entry of a manifest that no action needs."""
    permissions = {kind.action.permission for feature in features for kind in feature.actions}
    admin_only = {name for feature in features for name in feature.admin_permissions}
    for permission in permissions:
        resource = permission.partition(".")[0]
        access.register_permission(permission, admin_only=not admin_only.isdisjoint({permission, resource}))
    known = permissions | {permission.partition(".")[0] for permission in permissions}
    return [f"no action needs the permission {name}" for name in sorted(admin_only - known)]


def _check_schema_levels(feature: Feature, supported: int) -> list[str]:
    """Return an error for each wrong level.

    Schema changes run in the order of their numbers, so their levels must not decrease.
    """
    levels = [step.level for step in feature.schema]
    errors = [] if levels == sorted(levels) else [f"{feature.name}: the levels of migrations only ever grow"]
    return errors + [
        f"migration {feature.name}.{step.number} needs level {step.level}, this release has {supported}"
        for step in feature.schema
        if not 1 <= step.level <= supported
    ]


def _index_by_name(actions: tuple[type[Request], ...], root: Any) -> dict[str, Any]:
    by_name: dict[str, Any] = {}
    for kind in actions:
        if issubclass(kind, root):
            if kind.action.name in by_name:
                raise TypeError(f"two actions are named {kind.action.name}")
            by_name[kind.action.name] = kind
    return by_name
