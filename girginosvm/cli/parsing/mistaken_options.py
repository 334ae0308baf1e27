"""Recognizes a common option that was meant as one of the command's own, such as `--url` for the URL of a webhook.

The token would then go to a stranger, or the value would be lost without a word. No message repeats a value, since it
may be a secret. An option before the name of the command is always the common one.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import urlsplit

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.errors import CliError, usage_error


def _add_and_set(group: str, *flags: str) -> dict[str, tuple[str, ...]]:
    return {f"{group} add": flags, f"{group} set": flags}


# For each common option, the commands that have something of that name, with their own options for it.
OWN_OPTIONS: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "url": {
        **_add_and_set("alert channel", "endpoint", "host"),
        **_add_and_set("auth provider", "server"),
        **_add_and_set("backup destination", "endpoint", "host"),
        "center certificate acme": ("directory",),
        "image pull": ("source",),
        "portal certificate acme": ("directory",),
        "portal enable": ("public-url",),
        "portal set": ("support",),
        "update apply": ("file",),
        "update mirror set": ("url",),
        "vm import": ("source",),
    },
    "ca": {
        **_add_and_set("alert channel", "ca-cert"),
        **_add_and_set("auth provider", "ca-cert"),
        **_add_and_set("backup destination", "ca-cert"),
        "center certificate acme": ("directory",),
        "center certificate set": ("cert",),
        "portal certificate acme": ("directory",),
        "portal certificate set": ("cert",),
    },
    "token": {
        **_add_and_set("alert channel", "bearer-token"),
        **_add_and_set("auth provider", "client-secret"),
        **_add_and_set("backup destination", "drive-token"),
    },
    "root": _add_and_set("backup destination", "path"),
}
_API_PORTS: Final = (1996, 1997)
_KEY_TEXT: Final = r"(ssh-|ecdsa-|sk-)\S+ |-----BEGIN |AGE-SECRET-KEY-|SHA256:|(AKIA|ASIA)[A-Z0-9]{16}$"
_KEY_FILE: Final = r"(.*/)?(id_\w+|authorized_keys|.*\.(pub|pem|key))"


class MistakenOptions:
    """Checks one command line. ``leading`` has the words before the name of its command."""

    def __init__(self, invocation: Invocation, leading: Sequence[str], environment: Mapping[str, str]) -> None:
        self._invocation = invocation
        self._leading = {word.partition("=")[0] for word in leading}
        self._default_url = environment.get("GIRGINOSVM_API", "")

    def refuse(self, client: Client) -> None:
        """Raise a usage error for an option that cannot have its common meaning. Nothing secret is sent before."""
        options = self._invocation.options
        self._refuse_key()
        if self._is_doubtful("ca") and not (options._url or self._default_url):
            raise usage_error("--ca names the CA of the node at --url, but --url is missing", self._question("ca"))
        is_new_url = (options._url or "").rstrip("/") != self._default_url.rstrip("/")
        if not (is_new_url and self._is_doubtful("url") and not self._has_own("url")):
            return
        if _is_other_service(options._url) or not client.answers_as_node():
            hint = f"{self._question('url')} If it is a node, put --url before the name of the command"
            raise usage_error("--url is the address of a node's API, and this does not look like one", hint)

    def add_hint(self, error: CliError) -> None:
        """Name the command's own option in an error that the common one may have caused."""
        causes = {
            "token-invalid": ("token",),
            "certificate-untrusted": ("url", "ca"),
            "agent-unreachable": ("url", "root"),
            "url-invalid": ("url",),
        }
        for name in causes.get(error.code, ()):
            if self._is_doubtful(name) and not self._has_own(name):
                error.hint = f"--{name} is for the connection to a node; {self._question(name)} Otherwise: {error.hint}"
                return

    def _refuse_key(self) -> None:
        """Refuse a key of SSH, TLS or S3 as the idempotency key, which the command would accept and store."""
        key, fields = getattr(self._invocation.options, "_key", None), self._invocation.command["fields"]
        flags = [field["flag"] for field in fields if "key" in field["flag"].split("-")]
        if not key or not flags or "key" in flags:
            return
        if re.match(_KEY_TEXT, key) or (re.fullmatch(_KEY_FILE, key) and os.path.isfile(os.path.expanduser(key))):
            raise usage_error("--key is the idempotency key of the request", _question(flags))

    def _own(self, name: str) -> tuple[str, ...]:
        return OWN_OPTIONS[name].get(self._invocation.command["name"], ())

    def _question(self, name: str) -> str:
        return _question(self._own(name))

    def _is_doubtful(self, name: str) -> bool:
        """Return whether a common option follows the name of a command that has something of that name."""
        names = (name, "token-file") if name == "token" else (name,)
        options = self._invocation.options
        return bool(self._own(name)) and any(
            getattr(options, f"_{each.replace('-', '_')}") and f"--{each}" not in self._leading for each in names
        )

    def _has_own(self, name: str) -> bool:
        invocation = self._invocation
        keys = (flag.replace("-", "_") for flag in self._own(name))
        return any(invocation.values.get(key) or getattr(invocation.options, f"_{key}", None) for key in keys)


def _question(flags: Sequence[str]) -> str:
    return f"did you mean {' or '.join(f'--{flag}' for flag in flags)}?"


def _is_other_service(url: str) -> bool:
    """Return whether a URL has a scheme or a path that no node has."""
    try:
        parts = urlsplit(url)
        if parts.port in _API_PORTS or not parts.hostname:
            return False
    except ValueError:  # the client says what is wrong with it
        return False
    return parts.scheme != "https" or parts.path.rstrip("/") not in ("", "/v1") or bool(parts.query)
