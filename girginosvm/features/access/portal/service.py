"""Other features and the daemon use these functions to read the settings of the tenant portal."""

from __future__ import annotations

from typing import Final

from girginosvm.features.access.center import certificates as center_certificates
from girginosvm.features.access.center.service import host_of
from girginosvm.features.access.passkey.origins import count_unusable
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

_PROBLEMS: Final = {
    "not-running": "the portal's process does not answer on {bind}",
    "port-taken": "another program listens on {bind}",
}


class PortalSettings(Record, frozen=True, kw_only=True):
    """The settings of the portal, which is disabled while ``public_url`` is empty.

    ``trusted_proxies`` are networks, separated by blanks, and ``logo`` is an image in base64.
    """

    public_url: str = ""
    name: str = ""
    colour: str = ""
    support: str = ""
    trusted_proxies: str = ""
    logo: str = ""


class PortalCertificate(Record, frozen=True, kw_only=True):
    """The certificate that an operator has set for the portal. ``names`` are separated by blanks."""

    chain: str
    sealed_key: str
    names: str
    issuer: str
    fingerprint: str
    valid_from_ms: int
    valid_until_ms: int

    def covers(self, url: str) -> bool:
        """Return whether the certificate is valid for the host of this URL."""
        return center_certificates.covers(self.names.split(), host_of(url))


class PortalReport(Record, frozen=True, kw_only=True):
    """What a center has found at the portal's port. ``fingerprint`` is that of the certificate that it serves."""

    state: str = ""
    bind: str = ""
    fingerprint: str = ""

    @property
    def problem(self) -> str:
        """Why customers cannot use the portal at this center; empty if nothing is known to be wrong."""
        return _PROBLEMS.get(self.state, "").format(bind=self.bind)


def public_url(reader: Reader | Tx) -> str:
    """Return the URL at which tenants open the portal, without a slash at its end; empty while it is disabled."""
    return str(reader.value("SELECT public_url FROM portal") or "")


def get_settings(reader: Reader | Tx) -> PortalSettings:
    """Return the settings of the portal; all are empty until an operator changes one."""
    return reader.load_one(PortalSettings, "SELECT * FROM portal") or PortalSettings()


def has_strict_contracts(reader: Database) -> bool:
    """Return whether tenants get only what was sold to them. An upgraded cluster begins without that."""
    return reader.one("SELECT 1 FROM strict_contracts") is not None


def get_certificate(reader: Reader | Tx) -> PortalCertificate | None:
    """Return the operator's certificate; None if each center uses a self-signed one."""
    return reader.load_one(PortalCertificate, "SELECT * FROM portal_certificate")


def get_report(reader: Reader, node: str) -> PortalReport:
    """Return the last report of a node; all fields are empty if there is none."""
    return reader.load_one(PortalReport, "SELECT * FROM portal_found WHERE node = ?", (node,)) or PortalReport()


def list_warnings(reader: Reader | Tx) -> list[str]:
    """Return the codes of all that is wrong with the settings of an enabled portal. ``WARNINGS`` has their texts."""
    url, certificate = public_url(reader), get_certificate(reader)
    if not url:
        return []
    center_hosts = center_certificates.public_hosts(reader)
    shares_name = host_of(url) in center_hosts or (
        certificate is not None and any(center_certificates.covers(certificate.names.split(), h) for h in center_hosts)
    )
    found = {
        "no-center": not center_hosts,
        "shared-name": shares_name,
        "other-name": certificate is not None and not certificate.covers(url),
        "self-signed": certificate is None and not reader.value("SELECT trusted_proxies FROM portal"),
        "old-passkeys": count_unusable(reader, "portal") > 0,
    }
    return [code for code, applies in found.items() if applies]


# Released log commands have these texts in their results, so the texts never change.
WARNINGS: Final = {
    "no-center": "the portal runs on centers, and the cluster has none: girginosvm center promote --public-url URL",
    "shared-name": "the portal's URL or certificate has the host name of the panel; give it a name of its own, since "
    "browsers send the cookies of operators to every port of a host",
    "other-name": "the certificate is not valid for the public URL: girginosvm portal certificate set",
    "old-passkeys": "some passkeys belong to an earlier name of the portal, and do not work; their users need a code, "
    "or: girginosvm customer user set CUSTOMER USER --reset-second-factor",
    "self-signed": "browsers warn about the self-signed certificate: girginosvm portal certificate set",
}
