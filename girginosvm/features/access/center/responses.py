"""REST answers of the center feature."""

from __future__ import annotations

import msgspec


class Center(msgspec.Struct, frozen=True, kw_only=True):
    """A node that serves the cluster's panel. ``state``: serving, opening, failed, closing."""

    node: str
    name: str
    state: str
    bind: str
    public_url: str
    problem: str
    since: str


class Centers(msgspec.Struct, frozen=True):
    """All centers."""

    items: list[Center]
    applied_index: int


class StoredCertificate(msgspec.Struct, frozen=True, kw_only=True):
    """A certificate that the centers now use. ``warning``: what may be wrong with it."""

    names: list[str]
    issuer: str
    valid_until: str
    warning: str


class CertificateState(msgspec.Struct, frozen=True, kw_only=True):
    """The certificate that the centers show to browsers and programs.

    ``source``: ``cluster`` (each center has its own one, of the cluster's CA), ``file`` or ``acme``. ``uncovered``:
    hosts in public URLs for which it is not valid; they use certificates of the cluster's CA. ``problem``: what is
    wrong, or why the last order by ACME failed. ``directory`` and ``email`` belong to the account at the CA; both are
    empty if no certificates are ordered. ``next_order``: when the next one is ordered; empty while an order runs.
    """

    source: str
    names: list[str]
    issuer: str
    valid_from: str
    valid_until: str
    fingerprint: str
    uncovered: list[str]
    problem: str
    problem_code: str
    directory: str
    email: str
    next_order: str
    applied_index: int
