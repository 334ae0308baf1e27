"""The manifest of the feature ``grant``. Its agent requests need all actions, so ``daemon/api`` answers them."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.access.grant import commands, decision, requests, schema

MANIFEST: Final = Feature(
    name="grant",
    actions=(
        commands.GrantAccess,
        commands.RevokeAccess,
        requests.ListGrants,
        requests.ExplainAccess,
        requests.ShowOwnAccess,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("access_grant", project=Delete()),),
    admin_permissions=("access",),
    before_command=decision.check_command,
    event_messages={
        "access.granted": "{who} got the role {role} in project {project}",
        "access.revoked": "the grant of {who} in project {project} was revoked",
    },
)
