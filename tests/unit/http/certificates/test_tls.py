"""The cluster CA and the certificate of a node."""

from __future__ import annotations

import stat
import threading
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from girginosvm.http.certificates.tls import CertificateStore, certificate_validity, create_ca


def test_certificate_is_renewed_after_60_days_or_for_new_names(tmp_path):
    certificates = CertificateStore(tmp_path / "pki")
    now = datetime.now(UTC)
    assert certificates.ensure_certificate(["node-1", "10.0.0.1"], now=now)
    fingerprint = certificates.fingerprint()
    assert not certificates.ensure_certificate(["node-1", "10.0.0.1"], now=now + timedelta(days=59))
    assert certificates.ensure_certificate(["node-1", "10.0.0.1"], now=now + timedelta(days=61))
    assert certificates.ensure_certificate(["node-2", "10.0.0.1"], now=now + timedelta(days=61))
    assert certificates.fingerprint() == fingerprint
    assert stat.S_IMODE((tmp_path / "pki/ca.key").stat().st_mode) == 0o600
    assert stat.S_IMODE((tmp_path / "pki/server.pem").stat().st_mode) == 0o600
    certificate = x509.load_pem_x509_certificate((tmp_path / "pki/server.pem").read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert "localhost" in names.get_values_for_type(x509.DNSName)
    assert certificate.not_valid_after_utc - certificate.not_valid_before_utc <= timedelta(days=91)


def test_damaged_certificate_is_replaced(tmp_path):
    certificates = CertificateStore(tmp_path / "pki")
    certificates.ensure_certificate([])
    (tmp_path / "pki/server.pem").write_bytes(b"half")
    assert certificates.ensure_certificate([])
    other = CertificateStore(tmp_path / "other")
    other.ensure_certificate([])
    (tmp_path / "pki/server.pem").write_bytes((tmp_path / "other/server.pem").read_bytes())
    assert certificates.ensure_certificate([])


def test_certificate_validity_has_age_and_days_left(tmp_path: Path) -> None:
    now = datetime.now(UTC)
    CertificateStore(tmp_path).ensure_certificate(["n1"], now=now - timedelta(days=10))
    server, ca = (
        certificate_validity(tmp_path / "server.pem", now=now),
        certificate_validity(tmp_path / "ca.crt", now=now),
    )
    assert (server.age_days, server.days_left, server.problem) == (10, 79, "")
    assert (ca.age_days, ca.days_left, ca.problem) == (10, 3639, "")
    assert certificate_validity(tmp_path / "server.pem", now=now + timedelta(days=81)).days_left < 0


def test_certificate_validity_reports_unreadable_file(tmp_path: Path) -> None:
    assert "No such file" in certificate_validity(tmp_path / "none").problem
    (tmp_path / "torn").write_text("-----BEGIN CERTIFICATE-----\nAAAA")
    damaged = certificate_validity(tmp_path / "torn")
    assert damaged.problem
    assert (damaged.age_days, damaged.days_left) == (0, 0)


ROUNDS = 30


def test_concurrent_ca_and_certificate_changes_stay_consistent(tmp_path: Path) -> None:
    directory = tmp_path / "pki"
    certificates = CertificateStore(directory)
    certificates.ensure_certificate(["n1"])
    authorities = [create_ca() for _ in range(3)]
    errors: list[Exception] = []

    def install_authorities() -> None:
        for number in range(ROUNDS):
            certificate, key = authorities[number % 3]
            certificates.install_ca(key, [certificate])

    def renew_certificates() -> None:
        for number in range(ROUNDS):
            certificates.ensure_certificate([f"n{number}"])
            certificates.server_context()
            certificates.ca_keypair()

    def run(task: object) -> None:
        try:
            task()  # type: ignore[operator]
        except Exception as error:
            errors.append(error)

    threads = [
        threading.Thread(target=run, args=(task,))
        for task in (install_authorities, renew_certificates, renew_certificates)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert errors == []
    certificates.ensure_certificate(["n1"])
    certificate = x509.load_pem_x509_certificate((directory / "ca.crt").read_bytes())
    key = serialization.load_pem_private_key((directory / "ca.key").read_bytes(), None)
    assert key.public_key() == certificate.public_key()
    assert oct((directory / "ca.key").stat().st_mode)[-3:] == "600"
    assert b"PRIVATE" not in (directory / "ca.crt").read_bytes()
    assert sorted(path.name for path in directory.iterdir()) == ["authority.pem", "ca.crt", "ca.key", "server.pem"]
