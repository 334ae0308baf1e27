"""This query shows the settings of the tenant portal, and where it runs."""

from girginosvm.core.action import Query, action
from girginosvm.features.access.portal import acme, service
from girginosvm.features.access.portal.responses import PortalAcme, PortalCenter, PortalStatus, PortalWarning
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader


class _ListedCenter(service.PortalReport, frozen=True, kw_only=True):
    node: str
    name: str
    is_desired: int


@action(
    "GET /v1/portal",
    cli="portal status",
    permission="portal.read",
    summary="Show the tenant portal, and whether it runs",
    response=PortalStatus,
)
class ShowPortal(Query, frozen=True, kw_only=True):
    """Shows the portal's URL, name, colour and certificate, and the state of its process as each center last reported
    it.
    """

    etag_rows = (("portal", "one"), ("portal_certificate", "one"), ("strict_contracts", "one"), ("portal_acme", "one"))

    def fetch(self, reader: Reader) -> PortalStatus:
        settings, certificate = service.get_settings(reader), service.get_certificate(reader)
        return PortalStatus(
            enabled=bool(settings.public_url),
            public_url=settings.public_url,
            name=settings.name,
            colour=settings.colour,
            support=settings.support,
            has_logo=bool(settings.logo),
            trusted_proxies=settings.trusted_proxies.split(),
            strict_contracts=service.has_strict_contracts(reader),
            certificate="acme" if acme.ordered_certificate(reader) else "file" if certificate else "self-signed",
            certificate_names=certificate.names.split() if certificate else [],
            issuer=certificate.issuer if certificate else "",
            valid_until=rfc3339(certificate.valid_until_ms) if certificate else "",
            acme=_describe_orders(reader),
            centers=list_centers(reader),
            warnings=[
                PortalWarning(code=code, detail=service.WARNINGS[code]) for code in service.list_warnings(reader)
            ],
            applied_index=reader.applied_index,
        )


def _describe_orders(reader: Reader) -> PortalAcme | None:
    account, plan = acme.get_account(reader), acme.get_order_plan(reader)
    if account is None:
        return None
    return PortalAcme(
        directory=account.directory,
        email=account.email,
        is_ordering=bool(account.order_number),
        next_order=rfc3339(max(plan.due_ms, reader.log_time_ms)) if plan and not account.order_number else "",
        problem=account.problem,
        problem_code=account.problem_code,
    )


def list_centers(reader: Reader) -> list[PortalCenter]:
    """Return the nodes that should serve the portal, and those that still do."""
    rows = reader.load(
        _ListedCenter,
        "SELECT member.id AS node, member.name, ifnull(f.state, '') AS state, ifnull(f.bind, '') AS bind, "
        "ifnull(f.fingerprint, '') AS fingerprint, c.node IS NOT NULL AND ? AS is_desired FROM member "
        "LEFT JOIN center c ON c.node = member.id LEFT JOIN portal_found f ON f.node = member.id "
        "WHERE is_desired OR f.node IS NOT NULL ORDER BY member.name",
        (bool(service.public_url(reader)),),
    )
    return [
        PortalCenter(
            node=row.node,
            name=row.name,
            state="stopping" if not row.is_desired else "failed" if row.problem else row.state or "starting",
            bind=row.bind,
            fingerprint=row.fingerprint,
            problem=row.problem,
        )
        for row in rows
    ]
