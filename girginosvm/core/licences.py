"""The file of a licence: JSON with the terms, and the vendor's Ed25519 signature of them.

The signature covers the terms in one fixed encoding. So an editor or a mail program may change blanks, line ends and
the order of fields, but no value.
"""

from __future__ import annotations

import base64
import datetime
from importlib import import_module
from typing import TYPE_CHECKING, Annotated, Final, Literal, get_args

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

ModuleName = Literal["ha-vm", "live-migrate", "ipam", "dcim", "vpc", "converter"]
MODULE_NAMES: Final[tuple[ModuleName, ...]] = get_args(ModuleName)
MAX_FILE_CHARACTERS: Final = 16 * 1024
DAY_MS: Final = 86_400_000
# No signature that the same key has made for another purpose is valid for a licence.
_SIGNED_PREFIX: Final = b"girginosvm licence 1\n"
_EPOCH: Final = datetime.date(1970, 1, 1)
_Date = Annotated[str, msgspec.Meta(pattern=r"^[0-9]{4}-[0-9]{2}-[0-9]{2}\Z")]


class Terms(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What a licence allows. It is valid from the start of the day ``starts`` to the end of the day ``expires``, in
    UTC. ``nodes``: how many nodes may run VMs; 0: any number."""

    cluster: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
    module: ModuleName
    licensee: Annotated[str, msgspec.Meta(max_length=200)]
    starts: _Date
    expires: _Date
    nodes: Annotated[int, msgspec.Meta(ge=0, le=100_000)]

    def __post_init__(self) -> None:
        if self.ends_ms <= self.starts_ms:
            raise ValueError("the licence expires before it starts")

    @property
    def starts_ms(self) -> int:
        """The first moment at which it is valid."""
        return _start_of_day_ms(self.starts)

    @property
    def ends_ms(self) -> int:
        """The first moment at which it is no longer valid."""
        return _start_of_day_ms(self.expires) + DAY_MS


class Licence(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The contents of the file. ``signature`` is in Base64."""

    format: Literal[1]
    terms: Terms
    signature: str

    def is_signed_by(self, public_key: str) -> bool:
        """Return whether the owner of this key, as ``read_public_key`` returns it, has signed exactly these terms."""
        _load_cryptography()
        from cryptography.exceptions import InvalidSignature
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

        try:
            signature = base64.b64decode(self.signature, validate=True)
            Ed25519PublicKey.from_public_bytes(bytes.fromhex(public_key)).verify(signature, _signed_bytes(self.terms))
        except InvalidSignature, ValueError:
            return False
        return _to_base64(signature) == self.signature  # the last digit has bits that decoding ignores


def sign(terms: Terms, key: Ed25519PrivateKey) -> str:
    """Return the text of a licence file."""
    licence = Licence(format=1, terms=terms, signature=_to_base64(key.sign(_signed_bytes(terms))))
    return msgspec.json.format(msgspec.json.encode(licence)).decode() + "\n"


def parse(text: str) -> Licence:
    """Read a licence file without checking its signature. Raises Invalid ``licence-invalid``."""
    try:
        return msgspec.json.decode(text.removeprefix("\ufeff"), type=Licence)
    except (msgspec.MsgspecError, RecursionError) as error:
        detail = phrase("the file is not a licence, or it was changed: {reason}", reason=str(error)[:200])
        raise invalid_licence(detail) from error


def invalid_licence(detail: Message) -> Invalid:
    """Return the error for a file that the vendor has not made in this form."""
    return Invalid("licence-invalid", detail, hint=phrase("ask the vendor for the file again"))


def read_public_key(text: str) -> str:
    """Return an Ed25519 public key in PEM format as 64 hexadecimal digits. Raises Invalid ``licence-key-invalid``."""
    _load_cryptography()
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
    from cryptography.hazmat.primitives.serialization import load_pem_public_key

    try:
        key = load_pem_public_key(text.encode())
    except ValueError, UnsupportedAlgorithm:
        key = None
    if "PRIVATE KEY" in text:
        raise Invalid(
            "licence-key-invalid", phrase("the file has a private key; give the public key, which ends in .pub")
        )
    if not isinstance(key, Ed25519PublicKey):
        raise Invalid("licence-key-invalid", phrase("the file has no Ed25519 public key in PEM format"))
    return key.public_bytes_raw().hex()


def _signed_bytes(terms: Terms) -> bytes:
    return _SIGNED_PREFIX + msgspec.json.encode(terms, order="sorted")


def _to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _start_of_day_ms(day: str) -> int:
    return (datetime.date.fromisoformat(day) - _EPOCH).days * DAY_MS


def _load_cryptography() -> None:
    """Import the library, which is large and rarely needed. Raises ImportError for every failure.

    Its files may be unreadable, or just replaced by an update. In a command, ImportError halts this node; any other
    error would be stored as an outcome that the other nodes do not have.
    """
    try:
        import_module("cryptography.hazmat.primitives.asymmetric.ed25519")
        import_module("cryptography.hazmat.primitives.serialization")
    except Exception as error:
        raise ImportError(f"cryptography cannot be loaded: {error!r}") from error
