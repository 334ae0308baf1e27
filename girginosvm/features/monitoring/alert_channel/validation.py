"""Checks the settings of a channel, and brings them into one spelling. No error repeats a secret."""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import parse_qs, quote, urlsplit

import msgspec

from girginosvm.core.backup.addresses import is_forbidden_host
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.domain_names import ascii_domain
from girginosvm.core.parsing.pem import parse_ca_cert
from girginosvm.core.parsing.stable_text import ip_text, is_printable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase, reason_of
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings, OpenChannel
from girginosvm.features.monitoring.alert_channel.requests import MAX_RECIPIENTS

_HTTP_FIELDS: Final = ("url", "bearer_token", "proxy", "insecure", "ca_cert")
FIELDS: Final = {
    "email": ("min_severity", "label", "to", "sender", "host", "port", "tls", "user", "password", "ca_cert"),
    "webhook": ("min_severity", "label", "format", "events", "signing_secret", *_HTTP_FIELDS),
    "heartbeat": _HTTP_FIELDS,
}
_NEEDED: Final = {"email": ("to", "sender", "host"), "webhook": ("url",), "heartbeat": ("url",)}
_SECRETS: Final = ("password", "url", "signing_secret", "bearer_token", "proxy")
# Fields whose options have other names.
_SUBJECTS: Final = {"sender": "sender (--from)", "url": "url (--endpoint)", "format": "format (--payload)"}
_MAIL_PORTS: Final = {"starttls": 587, "implicit": 465, "none": 25}
_FORMATS_BY_DOMAIN: Final = {
    "slack.com": "slack",
    "discord.com": "discord",
    "discordapp.com": "discord",
    "logic.azure.com": "teams",
    "powerplatform.com": "teams",
    "webhook.office.com": "teams",
    "api.telegram.org": "telegram",
    "chat.googleapis.com": "google-chat",
    "ntfy.sh": "text",
}
# Telegram prefers a parameter of the URL to one of the body, so another one could turn the text into markup.
_TELEGRAM_PARAMETERS: Final = frozenset(("chat_id", "message_thread_id", "disable_notification"))
SIGNING_PREFIX: Final = "whsec_"
_SIGNING_KEY_BYTES: Final = range(24, 65)  # as Standard Webhooks asks
_HOST_NAME: Final = re.compile(r"[a-z0-9_]([a-z0-9_.-]{0,251}[a-z0-9])?")
_LOCAL_PART: Final = re.compile(r"[A-Za-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[A-Za-z0-9!#$%&'*+/=?^_`{|}~-]+)*")
_QUOTED_NAME: Final = re.compile(r'"[^"<>]*" *(?=<)')  # it may have a comma
_URL_CHARACTERS: Final = "%/:@!$&'()*+,;=?[]"


def with_changes(old: OpenChannel, given: Mapping[str, Any]) -> OpenChannel:
    """Return a channel with the given fields; an empty one is removed. Raises Invalid ``channel-invalid``."""
    kind = old.settings.kind
    for name, value in given.items():
        if value and name not in FIELDS[kind]:
            raise _invalid(name, phrase("a channel of the kind {kind} does not have this setting", kind=kind))
    changes = {name: _parse(name, value) for name, value in given.items() if name in FIELDS[kind]}
    values = dict.fromkeys(_SECRETS, "") | msgspec.structs.asdict(old.settings) | old.secrets | changes
    for name in _NEEDED[kind]:
        if not values[name]:
            raise _invalid(name, phrase("a channel of the kind {kind} needs this setting", kind=kind))
    values |= (_complete_mail if kind == "email" else _complete_http)(old.settings, values, changes)
    # Nobody can read a stored secret, so nobody may have it sent to a server of their choice either.
    if (values["host"], values["origin"]) != (old.settings.host, old.settings.origin):
        for name in ("password", "bearer_token"):
            if values[name] and name not in changes:
                raise _invalid(name, phrase("give it again for the new server"))
    return OpenChannel(
        msgspec.convert(values, ChannelSettings), {name: values[name] for name in _SECRETS if values[name]}
    )


def _complete_mail(old: ChannelSettings, values: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return the kind of TLS and the port. Where only one of them is given, the other one follows the convention."""
    by_port = {_MAIL_PORTS["implicit"]: "implicit", _MAIL_PORTS["starttls"]: "starttls"}
    tls = changes.get("tls") or by_port.get(changes.get("port", 0), old.tls)
    port = changes.get("port") or (_MAIL_PORTS[tls] if old.port in (0, _MAIL_PORTS[old.tls]) else old.port)
    password = "" if changes.get("user") == "" and "password" not in changes else values["password"]
    if bool(values["user"]) != bool(password):
        raise _invalid("user" if password else "password", phrase("a sign-in needs a user and a password"))
    if password and tls == "none":
        raise _invalid("tls", phrase("a password is never sent without TLS"))
    return {"tls": tls, "port": port, "password": password}


def _complete_http(old: ChannelSettings, values: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return what is shown of the URLs, and the format. That follows a URL on another host, unless it is given."""
    url, origin, text_format = urlsplit(values["url"]), _origin(values["url"]), values["format"]
    if url.scheme == "http" and not values["insecure"]:
        raise _invalid("url", phrase("without TLS others can read the messages; use https://, or add --insecure"))
    if url.username and values["bearer_token"]:
        raise _invalid("bearer_token", phrase("the URL has a user and a password already"))
    if old.kind == "webhook" and "format" not in changes and origin != old.origin:
        known = format_of(origin)
        if not (known == "text" and values["events"]):  # ntfy also passes JSON on to a program
            text_format = known or text_format
    if text_format == "telegram":
        _check_telegram_url(values["url"])
    if values["events"] and text_format != "json":
        raise _invalid("events", phrase("events are sent only in the format json"))
    return {"origin": origin, "proxy_origin": _origin(values["proxy"]), "format": text_format}


def format_of(url: str) -> str:
    """Return the format that the service at a URL takes, or an empty text if the service is unknown."""
    host = f".{urlsplit(url).hostname}"
    return next((name for domain, name in _FORMATS_BY_DOMAIN.items() if host.endswith(f".{domain}")), "")


def _check_telegram_url(url: str) -> None:
    parts = urlsplit(url)
    names = parse_qs(parts.query).keys()
    is_method = re.search(r"/bot[^/]+/sendMessage$", parts.path, re.IGNORECASE)
    if not is_method or "chat_id" not in names or names - _TELEGRAM_PARAMETERS:
        example = "https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID"
        raise _invalid("url", phrase("expected a URL such as {example}", example=example))


def _origin(url: str) -> str:
    parts = urlsplit(url)
    return url and f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"


def _invalid(name: str, reason: Message | str) -> Invalid:
    detail = phrase("{subject}: {reason}", subject=_SUBJECTS.get(name, name), reason=reason)
    return Invalid("channel-invalid", detail, errors=(field_error(f"/{name}", reason),))


def _parse(name: str, value: Any) -> Any:
    try:
        return _PARSERS[name](value) if value and name in _PARSERS else value
    except ValueError as error:
        raise _invalid(name, reason_of(error)) from None


def _password(text: str) -> str:
    """Blanks are part of a password, but a line end is not."""
    text = text.removeprefix("\ufeff").rstrip("\r\n")
    if not is_printable(text):
        raise ValueError(phrase("it must be one line without control characters"))
    return text


def _line(text: str) -> str:
    return _password(text.strip()).strip()


def _host(text: str) -> str:
    """Return an IP address, or a name in ASCII."""
    wrong = ValueError(phrase("expected a host name or an IP address, without user, port and path"))
    try:
        host = ascii_domain(_line(text).strip("[]").rstrip("."))
    except UnicodeError:
        raise wrong from None
    if is_forbidden_host(host):
        raise ValueError(phrase("{host} is a link-local or metadata address, which nodes never connect to", host=host))
    try:
        return ip_text(ipaddress.ip_address(host))
    except ValueError:
        if not _HOST_NAME.fullmatch(host):
            raise wrong from None
    return host


def _address(text: str) -> str:
    """Return the bare address, also of ``Name <address>``."""
    text = _line(text)
    local, _, domain = text.rpartition("<")[2].removesuffix(">").removeprefix("mailto:").rpartition("@")
    try:
        domain = ascii_domain(domain)
    except UnicodeError:
        domain = ""
    if not (_LOCAL_PART.fullmatch(local) and _HOST_NAME.fullmatch(domain)) or "=?" in local or text.count("@") > 1:
        raise ValueError(phrase("{text} is not an address such as ops@example.com", text=text))
    return f"{local}@{domain}"


def _recipients(texts: tuple[str, ...]) -> tuple[str, ...]:
    parts = (part for text in texts for part in re.split("[,;]", _QUOTED_NAME.sub("", text)) if part.strip())
    addresses = tuple(dict.fromkeys(map(_address, parts)))
    if len(addresses) > MAX_RECIPIENTS:
        raise ValueError(phrase("a channel has at most {count} recipients", count=MAX_RECIPIENTS))
    return addresses


def _any_url(text: str, schemes: tuple[str, ...], expected: Message) -> str:
    """Return a URL in ASCII, without its fragment. The first of ``schemes`` is the default."""
    url = _line(text)
    try:
        parts = urlsplit(url if "://" in url else f"{schemes[0]}://{url}")
        port = "" if parts.port is None else f":{parts.port}"
    except ValueError:
        raise ValueError(expected) from None
    if parts.scheme not in schemes or not parts.hostname or port == ":0" or " " in url:
        raise ValueError(expected)
    host = _host(parts.hostname)
    user, at_sign, _ = parts.netloc.rpartition("@")
    path = quote(f"{parts.path or '/'}{'?' if parts.query else ''}{parts.query}", _URL_CHARACTERS)
    return f"{parts.scheme}://{quote(user, '%:')}{at_sign}{f'[{host}]' if ':' in host else host}{port}{path}"


def _url(text: str) -> str:
    return _any_url(
        text, ("https", "http"), phrase("expected a URL such as {example}", example="https://example.com/a")
    )


def _proxy(text: str) -> str:
    return _any_url(
        text, ("http",), phrase("expected a URL such as {example}", example="http://proxy.example.com:3128")
    )


def _bearer_token(text: str) -> str:
    token = _line(text).removeprefix("Bearer ")
    if not token.isascii() or " " in token:
        raise ValueError(phrase("expected one word in ASCII"))
    return token


def _signing_secret(text: str) -> str:
    digits = _line(text).removeprefix(SIGNING_PREFIX).rstrip("=")
    try:
        key = base64.b64decode(digits + "=" * (-len(digits) % 4), validate=True)
    except ValueError:
        key = b""
    if len(key) not in _SIGNING_KEY_BYTES:
        raise ValueError(phrase("expected whsec_ and 24 to 64 bytes in base64, as from: openssl rand -base64 32"))
    return SIGNING_PREFIX + base64.b64encode(key).decode()


_PARSERS: Final[dict[str, Callable[[Any], Any]]] = {
    "label": _line,
    "to": _recipients,
    "sender": _address,
    "host": _host,
    "user": _line,
    "password": _password,
    "url": _url,
    "signing_secret": _signing_secret,
    "bearer_token": _bearer_token,
    "proxy": _proxy,
    "ca_cert": parse_ca_cert,
}
