"""These queries show the centers and their certificate."""

from girginosvm.core.action import Query, action
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.responses import Center, Centers, CertificateState
from girginosvm.features.access.center.service import DesiredCenter
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader


class _ListedCenter(DesiredCenter, frozen=True, kw_only=True):
    node: str
    name: str
    at_ms: int


@action(
    "GET /v1/centers",
    cli="center status",
    permission="center.read",
    summary="List the nodes that serve the cluster's panel",
    response=Centers,
)
class ShowCenters(Query, frozen=True, kw_only=True):
    """Also shows centers that are being opened or closed."""

    def fetch(self, reader: Reader) -> Centers:
        rows = reader.load(
            _ListedCenter,
            "SELECT member.id AS node, member.name, ifnull(c.bind, '') AS bind, ifnull(public_url, '') AS public_url, "
            "ifnull(f.bind, '') AS reported_bind, ifnull(f.problem, '') AS reported_problem, "
            "ifnull(c.at_ms, f.at_ms) AS at_ms "
            "FROM member LEFT JOIN center c ON c.node = member.id LEFT JOIN center_found f ON f.node = member.id "
            "WHERE c.node IS NOT NULL OR f.bind <> '' ORDER BY member.name",
        )
        return Centers(
            [
                Center(
                    node=row.node,
                    name=row.name,
                    bind=row.bind,
                    public_url=row.public_url,
                    problem=row.reported_problem,
                    state=_state_of(row),
                    since=rfc3339(row.at_ms),
                )
                for row in rows
            ],
            reader.applied_index,
        )


def _state_of(center: DesiredCenter) -> str:
    if not center.bind:
        return "closing"
    if center.reported_problem:
        return "failed"
    return "serving" if center.reported_bind == center.bind else "opening"


@action(
    "GET /v1/center/certificate",
    cli="center certificate show",
    permission="center.read",
    summary="Show the certificate of the centers",
    response=CertificateState,
)
class ShowCertificate(Query, frozen=True, kw_only=True):
    """Shows the certificate's names, issuer, source and expiry date."""

    etag_rows = (("center_certificate", "one"), ("center_acme", "one"))

    def fetch(self, reader: Reader) -> CertificateState:
        certificate, account = certificates.get_certificate(reader), certificates.get_account(reader)
        plan, names = certificates.get_order_plan(reader), certificate.names if certificate else ()
        warning = certificate.warning if certificate else ""
        return CertificateState(
            source=certificate.source if certificate else "cluster",
            names=list(names),
            issuer=certificate.issuer if certificate else "",
            valid_from=rfc3339(certificate.valid_from_ms) if certificate else "",
            valid_until=rfc3339(certificate.valid_until_ms) if certificate else "",
            fingerprint=certificate.fingerprint if certificate else "",
            uncovered=certificates.uncovered_hosts(certificates.public_hosts(reader), names) if certificate else [],
            problem=account.problem if account and account.problem else warning,
            problem_code=account.problem_code if account else "",
            directory=account.directory if account else "",
            email=account.email if account else "",
            next_order=rfc3339(max(plan.due_ms, reader.log_time_ms)) if plan and not plan.account.order_number else "",
            applied_index=reader.applied_index,
        )
