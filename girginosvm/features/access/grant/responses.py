"""Response types of the feature ``grant``."""

from __future__ import annotations

import msgspec


class AccessChanged(msgspec.Struct, frozen=True, omit_defaults=True):
    """``role``: the one that was granted, or after a revocation the one that a group or the cluster still gives.
    ``cluster_role``: what the holder of a new grant has in all projects anyway. The first grant of a project also has
    ``reaches``: by their kind, the names of the shared objects that its team can use. ``reach`` says why: `offered`,
    or `all` while the safeguard `team-offers` is off."""

    who: str
    project: str
    role: str = ""
    cluster_role: str = ""
    reach: str = ""
    reaches: dict[str, list[str]] = {}


class Grant(msgspec.Struct, frozen=True, kw_only=True):
    """A role of a user, group or token. ``scope`` is `project`, or `cluster` for a role that holds in all projects."""

    id: str
    who: str
    kind: str
    role: str
    scope: str
    project: str
    granted_by: str
    granted_at: str | None


class Grants(msgspec.Struct, frozen=True):
    """A page of grants."""

    items: list[Grant]
    next: str
    applied_index: int


class AccessSource(msgspec.Struct, frozen=True):
    """A role that a holder has, as a member of the group ``who`` or directly. ``scope``: `project` or `cluster`."""

    who: str
    role: str
    scope: str


class AccessExplanation(msgspec.Struct, frozen=True, kw_only=True):
    """``role`` is the highest one of ``sources``, or `none` unless ``state`` is `active`. ``allowed`` and ``refused``
    are the permissions of the requests that name a VM or its backup."""

    who: str
    state: str
    vm: str
    project: str
    role: str
    sources: list[AccessSource]
    allowed: list[str]
    refused: list[str]


class ProjectAction(msgspec.Struct, frozen=True):
    """An action that a role in a project can allow, with the fields that its requests may have."""

    method: str
    path: str
    permission: str
    fields: list[str]


class OwnAccess(msgspec.Struct, frozen=True, kw_only=True):
    """``role`` holds in the whole cluster, and ``projects`` has the role in each single project. The other fields are
    for the latter: actions by their names, and the names of the storage pools and backup destinations.
    ``closed_options`` has for each command of the command line the options that no role of the user allows, or null
    if none allows the command. It is empty for an operator or administrator of the cluster."""

    role: str
    projects: dict[str, str]
    actions: dict[str, ProjectAction] = {}
    pools: list[str] = []
    destinations: list[str] = []
    closed_options: dict[str, list[str] | None] = {}
