"""Permission rules that the golden matrix does not cover: reports, and nodes that act for a user."""

from __future__ import annotations

import pytest

from girginosvm.core.access import Actor, Role, authorize
from girginosvm.core.errors import Forbidden
from girginosvm.features.registry import REGISTRY


def is_authorized(kind: str, role: Role, permission: str) -> bool:
    try:
        authorize(Actor(kind, "1", "somebody", role), permission)
    except Forbidden:
        return False
    return True


def test_unregistered_permission_requires_administrator() -> None:
    assert "settings.change" not in {kind.action.permission for kind in REGISTRY.actions}
    assert is_authorized("session", Role.ADMIN, "settings.change")
    assert not is_authorized("session", Role.OPERATOR, "settings.change")
    assert not is_authorized("session", Role.VIEWER, "settings.read")


@pytest.mark.parametrize("kind", ["local", "session", "token"])
@pytest.mark.parametrize("role", list(Role))
def test_users_and_tokens_cannot_send_reports(kind: str, role: Role) -> None:
    assert not any(
        is_authorized(kind, role, f"{resource}.report") for resource in ("vm", "image", "user", "self", "cluster")
    )


@pytest.mark.parametrize(
    "permission",
    [
        "membership.token",
        "membership.join",
        "membership.leave",
        "membership.remove",
        "cluster.recover",
        "center.promote",
        "center.demote",
    ],
)
def test_cluster_membership_actions_require_administrator(permission: str) -> None:
    assert is_authorized("session", Role.ADMIN, permission)
    assert not is_authorized("session", Role.OPERATOR, permission)
    assert is_authorized("session", Role.OPERATOR, "membership.drain")


def test_node_has_permissions_of_the_user_it_acts_for() -> None:
    assert is_authorized("node", Role.VIEWER, "image.report")
    assert not is_authorized("node", Role.VIEWER, "image.create")
    assert not is_authorized("node", Role.OPERATOR, "user.create")
    assert is_authorized("node", Role.ADMIN, "user.password")


@pytest.mark.parametrize(
    ("permission", "role"), [("node.read", "viewer"), ("vm.migrate", "operator"), ("token.read", "admin")]
)
def test_refusal_names_the_lowest_role_that_has_the_permission(permission: str, role: str) -> None:
    assert permission in {kind.action.permission for kind in REGISTRY.actions}
    with pytest.raises(Forbidden, match=f"requires the role {role}"):
        authorize(Actor("token", "1", "invoices", Role.BILLING), permission)
