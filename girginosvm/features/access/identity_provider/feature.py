"""The manifest of the feature ``identity_provider``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.access.identity_provider import commands, queries, requests, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.access.identity_provider.handlers import HANDLERS  # only the agent needs them

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="identity_provider",
    resolvers={"provider": queries.find_id},
    object_names={"provider": "SELECT id, name FROM identity_provider"},
    actions=(
        queries.ListIdentityProviders,
        queries.ShowIdentityProvider,
        requests.AddIdentityProvider,
        requests.SetIdentityProvider,
        requests.CheckIdentityProvider,
        commands.RemoveIdentityProvider,
        requests.ListSignInOptions,
        requests.StartProviderSignIn,
        requests.FinishProviderSignIn,
        commands.StoreIdentityProvider,
        commands.OpenExternalSession,
        commands.EndExternalSessions,
    ),
    schema=schema.CHANGES,
    handlers=_handlers,
    admin_permissions=("provider",),
    event_messages={
        "provider.added": "identity provider {name} was added: {url}, roles {roles}",
        "provider.changed": "identity provider {name} was changed: {url}, roles {roles}",
        "provider.removed": "identity provider {name} was removed",
    },
)
