"""The manifest of the feature ``portal``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.access.portal import certificate_commands, commands, queries, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.access.portal.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="portal",
    actions=(
        queries.ShowPortal,
        commands.EnablePortal,
        commands.DisablePortal,
        commands.ChangePortal,
        commands.ReportPortal,
        certificate_commands.SetPortalCertificate,
        certificate_commands.StorePortalCertificate,
        certificate_commands.OrderPortalCertificate,
        certificate_commands.StorePortalAcmeAccount,
        certificate_commands.RemovePortalCertificate,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("portal_found", node=Delete()),),
    admin_permissions=("portal.change",),
    handlers=_handlers,
    event_messages={
        "portal.enabled": "the tenant portal was enabled at {url}",
        "portal.disabled": "the tenant portal was disabled",
        "portal.changed": "settings of the tenant portal were changed: {fields}",
        "portal.certificate.set": "the tenant portal uses a certificate of {issuer} for {names}, valid until {until}",
        "portal.certificate.acme": "the tenant portal gets a certificate for {names} from {directory}",
        "portal.certificate.failed": "no certificate for the tenant portal: {why}",
        "portal.certificate.removed": "the tenant portal uses a self-signed certificate again",
    },
)
