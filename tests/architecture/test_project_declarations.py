"""Each action says whether a role in a project allows it, and each object of an open one has a known project."""

from girginosvm.core.access import Role, is_allowed
from girginosvm.features.access.grant.decision import OWNERS, resources_of
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS, open_fields
from girginosvm.features.registry import REGISTRY
from tests.support.cluster_actions import CLUSTER_ACTIONS

OPEN = [kind for kind in REGISTRY.actions if kind.action.name in OPEN_ACTIONS]
# All projects share these. Commands refuse the image of another customer and the network of another project.
SHARED = {"plan", "pool", "destination", "image", "network"}
# Every role in a project may read these, so it is enough that names are searched among the visible ones.
ONLY_READ = {"alert", "forward", "operation"}


def test_every_action_is_declared_once() -> None:
    """Actions of administrators and of nodes are closed by their permission, and those about oneself open."""
    expected = [
        action.name
        for action in (kind.action for kind in REGISTRY.actions)
        if (is_allowed(Role.OPERATOR, action.permission) or action.resource == "access")
        and not (action.public or action.resource == "self")
    ]
    declared = [*OPEN_ACTIONS, *" ".join(CLUSTER_ACTIONS.values()).split()]
    assert set(expected) == set(declared), "see grant/open_actions.py and tests/support/cluster_actions.py"
    assert len(expected) == len(declared)


def test_every_object_of_an_open_action_has_an_owner_or_is_shared() -> None:
    unchecked = [
        (kind.action.name, name)
        for kind in OPEN
        for name in open_fields(kind)
        if (resource := resources_of(kind)[name]) not in ("", *OWNERS, *SHARED)
        and not (resource in ONLY_READ and is_allowed(Role.VIEWER, kind.action.permission))
    ]
    assert unchecked == [("CancelOperation", "operation")]  # it has checks of its own


def test_every_open_action_beyond_reading_names_an_object_of_a_project() -> None:
    """Otherwise an operator of any project could use it on all."""
    without = {
        kind.action.name
        for kind in OPEN
        if not is_allowed(Role.VIEWER, kind.action.permission)
        and not any(resources_of(kind)[name] in OWNERS or name == "project" for name in open_fields(kind))
    }
    assert without == {"AddSavedKey", "RenameSavedKey", "DeleteSavedKey", "CancelOperation", "ListGrants"}
