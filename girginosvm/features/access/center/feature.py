"""The manifest of the feature ``center``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.access.center import acme_commands, certificate_commands, commands, queries, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.access.center.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="center",
    actions=(
        queries.ShowCenters,
        commands.PromoteCenter,
        commands.DemoteCenter,
        commands.ReportCenter,
        queries.ShowCertificate,
        certificate_commands.SetCertificate,
        certificate_commands.StoreCertificate,
        certificate_commands.RemoveCertificate,
        certificate_commands.RemindOfCertificate,
        acme_commands.OrderCertificate,
        acme_commands.StoreAcmeAccount,
        acme_commands.StartAcmeOrder,
        acme_commands.PublishChallenges,
        acme_commands.ReportChallengePort,
        acme_commands.ReportAcmeFailure,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("center", node=Delete(), restore=Keep()),
        Holding("center_found", node=Delete()),
        Holding("center_acme", node=Keep()),
        Holding("portal_acme", node=Keep()),
        Holding("center_challenge_found", node=Delete(level=3)),
    ),
    # A center is promoted with a new administrator.
    admin_permissions=(
        "center.certificate",
        "center.demote",
        "center.promote",
    ),
    handlers=_handlers,
    event_messages={
        "center.promoted": "node {name} became a center at {url} ({bind})",
        "center.demoted": "node {name} is no longer a center",
        "center.certificate.set": "the centers use a certificate of {issuer} for {names}, valid until {until}",
        "center.certificate.expires": "the certificate of the centers for {names} expires on {until}",
        "center.certificate.acme": "the centers get a certificate for {names} from {directory}",
        "center.certificate.failed": "no certificate for the centers: {why}",
        "center.certificate.removed": "the centers use certificates of the cluster's CA again",
    },
)
