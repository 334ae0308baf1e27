"""These commands give and take a role in a project. ``decision`` checks that their sender administers it."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from msgspec.structs import replace

from girginosvm.core.access import RANKED_ROLES, Role
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.fields import ProjectRef
from girginosvm.features.access.customer.service import get_project
from girginosvm.features.access.grant.holders import Holder, Who, get_holder
from girginosvm.features.access.grant.offered import SHARED_KINDS, needs_offers, usable
from girginosvm.features.access.grant.records import grants_of
from girginosvm.features.access.grant.responses import AccessChanged
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_GRANTS: Final = 200  # of one holder, and in one project


@action(
    "POST /v1/access",
    cli="access grant",
    permission="access.change",
    summary="Give a user, group or API token a role in a project",
    audit="give {who} the role {role} in {project}",
    response=AccessChanged,
    levels=(4,),
    positionals=("who",),
    examples=(
        "girginosvm access grant ada@example.org --role operator --project shop",
        "girginosvm access grant group:staff/web-team --role viewer --project shop",
    ),
)
class GrantAccess(Command, frozen=True, kw_only=True):
    """Replaces an earlier grant in this project. The role in the whole cluster does not change. Users and tokens whose
    role in the cluster is `none` see only their projects. Members of a group get a new grant at their next sign-in.
    """

    who: Who
    project: ProjectRef
    role: Annotated[
        Literal["viewer", "operator", "admin"],
        field("viewer: read only; operator: also manage the project's VMs; admin: also grant roles in the project."),
    ]

    def apply(self, tx: Tx) -> AccessChanged:
        holder, project = get_holder(tx, self.who, tx.log_time_ms), get_project(tx, self.project).name
        _require_admitted_group(tx, holder)
        is_first = not tx.one("SELECT 1 FROM access_grant WHERE project = ? LIMIT 1", (project,))
        _delete(tx, holder, project)
        _require_grantable(tx, holder, project)
        tx.insert(
            "access_grant",
            id=tx.new_id(),
            created_index=tx.index,
            kind=holder.kind,
            holder=holder.id,
            project=project,
            role=self.role,
            granted_by=tx.actor.name,
            granted_at_ms=tx.log_time_ms,
        )
        text = event_text("access.granted", who=holder.name, role=self.role, project=project)
        tx.event("access.granted", *holder.subject, text, **_event_fields(tx, self.project))
        cluster_role = "" if holder.role is Role.NONE else holder.role.value
        answer = AccessChanged(holder.name, project, self.role, cluster_role)
        return _with_reach(tx, answer) if is_first else answer


@action(
    "POST /v1/access/revoke",
    cli="access revoke",
    permission="access.change",
    summary="Revoke the role of a user, group or API token in a project",
    audit="take the role in {project} from {who}",
    response=AccessChanged,
    levels=(4,),
    positionals=("who",),
    examples=("girginosvm access revoke ada@example.org --project shop",),
)
class RevokeAccess(Command, frozen=True, kw_only=True):
    """Takes effect at once, even in open sessions and consoles. It does not remove schedules, or keys and passwords in
    guests.
    """

    who: Who
    project: ProjectRef

    def apply(self, tx: Tx) -> AccessChanged:
        holder, project = get_holder(tx, self.who, tx.log_time_ms), get_project(tx, self.project).name
        if not _delete(tx, holder, project):
            detail = phrase("{who} has no grant of its own in project {project}", who=holder.name, project=project)
            raise NotFound("grant-missing", detail, hint="girginosvm access list")
        text = event_text("access.revoked", who=holder.name, project=project)
        tx.event("access.revoked", *holder.subject, text, **_event_fields(tx, self.project))
        roles = [holder.role, *(grant.role for grant in grants_of(tx, holder.id) if grant.project == project)]
        left = max(roles, key=RANKED_ROLES.index)
        return AccessChanged(holder.name, project, "" if left is Role.NONE else left.value)


@since(level=5, before=lambda tx, answer: answer)
def _with_reach(tx: Tx, answer: AccessChanged) -> AccessChanged:
    """Add what the team of the project can use."""
    reaches = {str(kind): list(usable(tx, kind, answer.project).values()) for kind in SHARED_KINDS}
    return replace(answer, reach="offered" if needs_offers(tx) else "all", reaches=reaches)


@since(level=5, before=lambda *_: dict[str, str]())
def _event_fields(tx: Tx, project: str) -> dict[str, str]:
    """The administrators of the project see an event with its ID (``event_owner``)."""
    return {"project": get_project(tx, project).id}


def _delete(tx: Tx, holder: Holder, project: str) -> bool:
    return tx.execute("DELETE FROM access_grant WHERE holder = ? AND project = ?", (holder.id, project)) > 0


def _require_admitted_group(tx: Tx, holder: Holder) -> None:
    """The first grant lets the members of a group sign in, and so use their personal grants in other projects."""
    is_new = holder.kind == "group" and holder.role is Role.NONE and not grants_of(tx, holder.id)
    if is_new and tx.actor.role is not Role.ADMIN:
        detail = phrase("only an administrator of the cluster can give {who} its first role", who=holder.name)
        raise Forbidden("permission-missing", detail, errors=(field_error("/who", detail),))


def _require_grantable(tx: Tx, holder: Holder, project: str) -> None:
    if holder.role is Role.BILLING or holder.state in ("revoked", "expired"):
        detail = phrase(
            "{who} cannot get a grant: it is revoked, has expired, or has the role billing", who=holder.name
        )
        hint = "girginosvm token create NAME --role none"
        raise Conflict("grant-refused", detail, hint=hint, errors=(field_error("/who", detail),))
    of_holder = tx.value("SELECT count(*) FROM access_grant WHERE holder = ?", (holder.id,))
    in_project = tx.value("SELECT count(*) FROM access_grant WHERE project = ?", (project,))
    for name, count in ((holder.name, of_holder), (project, in_project)):
        if count >= MAX_GRANTS:
            detail = phrase("{name} has {count} grants, which is the limit", name=name, count=MAX_GRANTS)
            raise Conflict("grant-refused", detail, hint="girginosvm access list")
