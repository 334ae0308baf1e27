"""The manifest of the feature ``tenant``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.tenants.tenant import (
    passkey_commands,
    queries,
    requests,
    routes,
    schema,
    second_factor_commands,
    service,
    session_commands,
    session_use,
    user_commands,
)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.tenants.tenant.handlers import HANDLERS

    return HANDLERS


MANIFEST: Final = Feature(
    name="tenant",
    actions=(
        queries.ListTenants,
        queries.ShowTenant,
        requests.AddTenant,
        requests.ChangeTenant,
        requests.CreateSignInLink,
        user_commands.RemoveTenant,
        user_commands.RecordTenant,
        user_commands.RecordTenantChange,
        user_commands.RecordSignInLink,
        session_commands.OpenTenantSession,
        session_commands.CloseTenantSession,
        session_commands.ReplaceTenantPassword,
        session_commands.RecordTenantToken,
        session_commands.RemoveTenantToken,
        session_use.RecordTenantSessionUse,
        second_factor_commands.CountTenantCode,
        second_factor_commands.RecordTenantSecret,
        second_factor_commands.ConfirmTenantSecret,
        second_factor_commands.RemoveTenantSecret,
        passkey_commands.RecordTenantPasskey,
        passkey_commands.UseTenantPasskey,
        passkey_commands.RenameTenantPasskey,
        passkey_commands.RemoveTenantPasskey,
        passkey_commands.RecordTenantCodes,
    ),
    tenant_api=routes.TENANT_API,
    schema=schema.CHANGES,
    holdings=(
        Holding("tenant_user", customer=Call(service.delete_users_of)),
        Holding("tenant_session", restore=Delete()),
        Holding(
            "tenant_link", vm=Keep(), restore=Delete(), backup=LEFT_OUT, customer_change=Keep()
        ),  # a link to a deleted VM still signs in
        Holding("tenant_second_factor", restore=Keep(), sealed=("secret",)),
    ),
    handlers=_handlers,
    event_messages={
        "tenant.added": "user {email} was added to customer {customer} with the role {role}",
        "tenant.role-set": "user {email} of customer {customer} got the role {role}",
        "tenant.password-set": "the password of {email} of customer {customer} was changed",
        "tenant.invited": "user {email} of customer {customer} was invited to choose a password",
        "tenant.locked": "user {email} of customer {customer} was locked",
        "tenant.unlocked": "user {email} of customer {customer} was unlocked",
        "tenant.removed": "user {email} was removed from customer {customer}",
        "tenant.link-created": "a sign-in link was created for {email} of customer {customer}",
        "tenant.signed-in": "{email} of customer {customer} signed in from {address}",
        "tenant.signed-out": "{email} of customer {customer} signed out",
        "tenant.token-created": "{email} of customer {customer} created API token {name} with the role {role}",
        "tenant.token-removed": "{email} of customer {customer} deleted API token {name}",
        "tenant.second-factor-added": "{email} of customer {customer} set up a second factor",
        "tenant.second-factor-removed": "the second factor of {email} of customer {customer} was removed",
        "tenant.codes-locked": "{email} of customer {customer} reached the limit of {count} attempts to enter a code",
        "tenant.codes-replaced": "{email} of customer {customer} got new recovery codes",
        "tenant.passkey-added": "{email} of customer {customer} added the passkey {name}",
        "tenant.passkey-used": "{email} of customer {customer} used the passkey {name}",
        "tenant.passkey-refused": (
            "the passkey {name} of {email} of customer {customer} was refused for its counter; it may have been copied"
        ),
        "tenant.passkey-renamed": "{email} of customer {customer} renamed the passkey {former} to {name}",
        "tenant.passkey-removed": "{email} of customer {customer} deleted the passkey {name}",
    },
)
