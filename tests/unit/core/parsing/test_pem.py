"""Certificates and keys in other formats than PEM, on the way from an option's file to each reader."""

import base64
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs7, pkcs12

from girginosvm.cli.client import _read_certificates
from girginosvm.cli.errors import CliError
from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.pem import parse_ca_cert
from girginosvm.core.system.public_certificate import read_certificate
from girginosvm.daemon.installation.ssh import Credentials, _read_private_key
from girginosvm.features.backup.destination.validation import _private_key
from tests.support.public_ca import PublicCa, key_to_pem, to_pem
from tests.unit.cli.parsing.test_arguments import parse_line

CA = PublicCa()
LEAF, KEY = CA.issue("center.example.net")
PLAIN, ENCRYPTED = serialization.NoEncryption(), serialization.BestAvailableEncryption(b"word")
PFX = pkcs12.serialize_key_and_certificates(b"center", KEY, LEAF, [CA.intermediate], ENCRYPTED)
CA_CERT = ("alert channel add a --kind webhook --ca-cert", "ca_cert")
CERT = ("center certificate set --cert", "cert")
SSH_KEY = ("backup destination add a --kind sftp --private-key", "private_key")


@pytest.fixture
def sent(tmp_path: Path):
    """Return a function that gives a file to an option, and returns the text that the command line sends."""

    def send(option: tuple[str, str], content: bytes) -> str:
        (tmp_path / "file").write_bytes(content)
        return parse_line(f"{option[0]} {tmp_path}/file").values[option[1]]

    return send


@pytest.mark.parametrize(
    "content",
    [
        CA.root.public_bytes(Encoding.DER),
        base64.encodebytes(CA.root.public_bytes(Encoding.DER)),
        pkcs7.serialize_certificates([CA.root], Encoding.DER),
        pkcs7.serialize_certificates([CA.root], Encoding.PEM),
    ],
    ids=["der", "base64", "pkcs7-der", "pkcs7-pem"],
)
def test_ca_certificate_is_read(sent, tmp_path: Path, content: bytes) -> None:
    assert parse_ca_cert(sent(CA_CERT, content)) == to_pem(CA.root)
    assert _read_certificates(str(tmp_path / "file")) == to_pem(CA.root).strip()


def test_chain_in_pkcs7_with_the_label_of_a_certificate_and_key_in_der_are_read(sent) -> None:
    chain = pkcs7.serialize_certificates([CA.intermediate, LEAF], Encoding.PEM).replace(b" PKCS7", b" CERTIFICATE")
    key = sent(SSH_KEY, KEY.private_bytes(Encoding.DER, PrivateFormat.PKCS8, PLAIN))
    result = read_certificate(sent(CERT, chain.replace(b"\n", b"\r\n")), key)
    assert (result.chain, result.key) == (to_pem(LEAF) + to_pem(CA.intermediate), key_to_pem(KEY))


@pytest.mark.parametrize(
    ("create", "form"),
    [
        (ed25519.Ed25519PrivateKey.generate, PrivateFormat.PKCS8),
        (lambda: ec.generate_private_key(ec.SECP256R1()), PrivateFormat.TraditionalOpenSSL),
        (lambda: rsa.generate_private_key(65537, 2048), PrivateFormat.TraditionalOpenSSL),
    ],
    ids=["pkcs8", "ec", "rsa"],
)
def test_ssh_key_in_der_is_read(sent, create, form: PrivateFormat) -> None:
    key = create()
    text = sent(SSH_KEY, key.private_bytes(Encoding.DER, form, PLAIN))
    assert _private_key(text) == key.private_bytes(Encoding.PEM, form, PLAIN).decode()
    public = key.public_key().public_bytes(Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
    assert _read_private_key(Credentials("root", private_key=text)).export_public_key().strip() == public


def test_encrypted_key_in_der_needs_its_password(sent) -> None:
    text = sent(SSH_KEY, KEY.private_bytes(Encoding.DER, PrivateFormat.PKCS8, ENCRYPTED))
    with pytest.raises(Invalid, match="encrypted with a password"):
        read_certificate(to_pem(LEAF), text)
    assert _read_private_key(Credentials("root", private_key=text, passphrase="word"))


@pytest.mark.parametrize(
    ("content", "cause"),
    [(PFX, "PKCS#12; convert it first: openssl"), (pkcs7.serialize_certificates([LEAF], Encoding.DER)[:90], "PKCS#7")],
    ids=["pkcs12", "damaged-pkcs7"],
)
def test_each_reader_names_a_container_that_it_cannot_read(sent, tmp_path: Path, content: bytes, cause: str) -> None:
    text = sent(CERT, content)
    for read in (
        parse_ca_cert,
        _private_key,
        lambda text: read_certificate(text, ""),
        lambda text: read_certificate(to_pem(LEAF), text),
        lambda text: _read_private_key(Credentials("root", private_key=text)),
        lambda text: _read_certificates(str(tmp_path / "file")),
    ):
        with pytest.raises((ValueError, Invalid), match=f"is in the format {cause}"):
            read(text)


def test_option_that_takes_only_text_names_der(sent) -> None:
    key = ed25519.Ed25519PrivateKey.generate().public_key()
    content = key.public_bytes(Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    with pytest.raises(CliError, match="binary format DER"):
        sent(("module key set --file", "document"), content)
