"""Certificates as people bring them, and what is refused with its reason."""

from __future__ import annotations

import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from girginosvm.core.errors import Invalid
from girginosvm.core.system.public_certificate import PublicCertificate, read_certificate
from girginosvm.features.access.center.certificates import covers
from tests.support.public_ca import PublicCa, key_to_pem, to_pem

CA = PublicCa()
LEAF, KEY = CA.issue("center.example.net", "*.example.org", "192.0.2.10")
OTHER, OTHER_KEY = CA.issue("www.example.com")
CHAIN = to_pem(LEAF) + to_pem(CA.intermediate)


@pytest.fixture(autouse=True)
def host_trusts_example_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "roots.pem").write_text(to_pem(CA.root))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "roots.pem"))


def read(certificates: str, key: str = "") -> PublicCertificate:
    return read_certificate(certificates, key, now_ms=time.time_ns() // 1_000_000)


def refusal(certificates: str, key: str = "") -> Invalid:
    with pytest.raises(Invalid) as caught:
        read(certificates, key)
    return caught.value


@pytest.mark.parametrize(
    "certificates",
    [
        CHAIN,
        to_pem(CA.intermediate) + to_pem(LEAF),
        to_pem(CA.root) + to_pem(CA.intermediate) + to_pem(LEAF) + to_pem(LEAF),
        "Bag Attributes\n  friendlyName: a\nsubject=CN = a\n" + CHAIN,
        "\ufeff" + CHAIN.replace("\n", "\r\n"),
        CHAIN.replace("\n", "  \n\n"),
        to_pem(OTHER) + CHAIN,
    ],
    ids=["usual", "reversed", "with-root", "with-comments", "windows", "blank-lines", "with-other-certificate"],
)
def test_chain_is_sorted_and_its_root_left_out(certificates: str) -> None:
    result = read(certificates, key_to_pem(KEY))
    assert (result.chain, result.warning) == (CHAIN, "")
    assert result.names == ("center.example.net", "*.example.org", "192.0.2.10")


@pytest.mark.parametrize("format", ["PKCS8", "TraditionalOpenSSL"])
@pytest.mark.parametrize(
    "create_key",
    [
        lambda: rsa.generate_private_key(public_exponent=65537, key_size=2048),
        lambda: ec.generate_private_key(ec.SECP384R1()),
    ],
    ids=["rsa", "ec"],
)
def test_key_is_accepted_in_every_format(create_key: Callable[[], Any], format: str) -> None:
    certificate, key = CA.issue("center.example.net", key=create_key())
    parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
    text = parameters + key_to_pem(key, format).replace("\n", "\r\n")
    chain = to_pem(certificate) + to_pem(CA.intermediate)
    assert read(chain, text).key == read(text + chain).key == key_to_pem(key)


@pytest.mark.parametrize(
    ("certificates", "key", "reason"),
    [
        (CHAIN, key_to_pem(OTHER_KEY), "the key does not belong to the certificate for center.example.net"),
        (CHAIN, "", "there is no private key"),
        (CHAIN, CHAIN, "there is no private key"),
        (key_to_pem(KEY), CHAIN, "the files are swapped"),
        (CHAIN, key_to_pem(KEY) + key_to_pem(OTHER_KEY), "several private keys"),
        (CHAIN, key_to_pem(KEY, password="secret"), "encrypted with a password"),
        (CHAIN, key_to_pem(KEY, "TraditionalOpenSSL", password="secret"), "encrypted with a password"),
        (CHAIN, "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----", "the private key is damaged"),
    ],
)
def test_unusable_key_is_refused_with_reason(certificates: str, key: str, reason: str) -> None:
    problem = refusal(certificates, key)
    assert problem.code == "certificate-key"
    assert reason in problem.detail
    assert key_to_pem(KEY).splitlines()[2] not in str(problem.body())


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"valid": timedelta(minutes=30)}, "expired on"),
        ({"begins": timedelta(days=2)}, "is not valid before"),
        ({"usage": ExtendedKeyUsageOID.CLIENT_AUTH}, "is not for servers"),
        ({"key": rsa.generate_private_key(public_exponent=65537, key_size=1024)}, "TLS does not accept it"),
    ],
    ids=["expired", "future", "client", "short-key"],
)
def test_unsuitable_certificate_is_refused_with_reason(options: dict[str, Any], reason: str) -> None:
    certificate, key = CA.issue("center.example.net", **options)
    problem = refusal(to_pem(certificate) + to_pem(CA.intermediate), key_to_pem(key))
    assert problem.code == "certificate-unsuitable"
    assert reason in problem.detail


def test_certificate_without_names_is_refused() -> None:
    certificate, key = CA.issue()
    assert "no DNS name" in refusal(to_pem(certificate) + to_pem(CA.intermediate), key_to_pem(key)).detail


@pytest.mark.parametrize(
    "text", ["", "hello", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----", "-----BEGIN CERTIFICATE-----"]
)
def test_text_without_certificate_is_refused(text: str) -> None:
    assert refusal(text, key_to_pem(KEY)).code == "certificate-unsuitable"


def test_missing_intermediate_is_refused_if_the_root_was_given() -> None:
    problem = refusal(to_pem(LEAF) + to_pem(CA.root), key_to_pem(KEY))
    assert "the chain is incomplete: the certificate of its issuer, Example Trust Intermediate" in problem.detail


def test_certificate_of_unknown_issuer_causes_a_warning() -> None:
    """It may be the root of a company's CA, which only the company's browsers know."""
    result = read(to_pem(LEAF), key_to_pem(KEY))
    assert (
        result.warning == "the chain may be incomplete: this host does not know the issuer Example Trust Intermediate"
    )


def test_publicly_logged_certificate_needs_its_intermediate() -> None:
    """A root of a public CA signs no certificates of servers."""
    certificate, key = CA.issue("center.example.net", publicly_logged=True)
    assert "the chain is incomplete" in refusal(to_pem(certificate), key_to_pem(key)).detail
    assert read(to_pem(certificate) + to_pem(CA.intermediate), key_to_pem(key)).warning == ""


def test_self_signed_certificate_is_accepted() -> None:
    certificate, key = CA.issue("center.example.net", self_signed=True)
    assert read(to_pem(certificate), key_to_pem(key)).chain == to_pem(certificate)


@pytest.mark.parametrize(
    ("host", "is_covered"),
    [
        ("center.example.net", True),
        ("CENTER.example.net.", True),
        ("a.example.org", True),
        ("example.org", False),
        ("a.b.example.org", False),
        ("192.0.2.10", True),
        ("192.0.2.11", False),
        ("net", False),
    ],
)
def test_wildcard_stands_for_one_label(host: str, is_covered: bool) -> None:
    assert covers(("center.example.net", "*.example.org", "192.0.2.10"), host) is is_covered
