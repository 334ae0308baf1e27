"""The settings of channels as people type them, and the words of messages."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.monitoring.alert_channel import wording
from girginosvm.features.monitoring.alert_channel.notification import Cluster, Notification, SentNotice
from girginosvm.features.monitoring.alert_channel.validation import with_changes
from tests.support.alert_channels import EMAIL, HEARTBEAT, WEBHOOK, open_channel

SIGN_IN = EMAIL | {"user": "cluster", "password": "planted"}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (EMAIL, {"port": 587, "tls": "starttls"}),
        (EMAIL | {"port": 465}, {"tls": "implicit"}),
        (EMAIL | {"port": 25}, {"tls": "starttls"}),
        (EMAIL | {"tls": "none"}, {"port": 25}),
        (EMAIL | {"host": " Posta.Örnek.TR. "}, {"host": "posta.xn--rnek-4qa.tr"}),
        (
            EMAIL | {"to": ("Ops@Example.ORG; Ada <ada+vm@b.org>", "Ops@example.org")},
            {"to": ("Ops@example.org", "ada+vm@b.org")},
        ),
        (EMAIL | {"to": ('Gül Şen <gul@b.org>, "Şen, Can" <can@b.org>',)}, {"to": ("gul@b.org", "can@b.org")}),
        (
            WEBHOOK | {"url": "\ufeffHooks.Slack.com/services/planted\r\n"},
            {"origin": "https://hooks.slack.com", "format": "slack"},
        ),
        (WEBHOOK | {"url": "https://discord.com/api/webhooks/1/planted"}, {"format": "discord"}),
        (WEBHOOK | {"url": "https://a.b.logic.azure.com:443/w?sig=planted"}, {"format": "teams"}),
        (WEBHOOK | {"url": "https://ntfy.sh/planted"}, {"format": "text"}),
        (WEBHOOK | {"url": "https://ntfy.sh/planted", "events": True}, {"format": "json"}),
        (WEBHOOK | {"url": "https://notslack.com/planted"}, {"format": "json"}),
        (WEBHOOK | {"url": "https://hooks.slack.com/planted", "format": "text"}, {"format": "text"}),
        (
            HEARTBEAT | {"url": "https://ada:planted@[2001:DB8::1]:8443?planted"},
            {"origin": "https://[2001:db8::1]:8443"},
        ),
        (WEBHOOK | {"proxy": "ada:planted@proxy:3128"}, {"proxy_origin": "http://proxy:3128"}),
    ],
)
def test_settings_get_one_spelling_and_no_secret(fields: dict[str, Any], expected: dict[str, Any]) -> None:
    channel = open_channel(**fields)
    assert {name: getattr(channel.settings, name) for name in expected} == expected
    assert "planted" not in repr(channel)


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        (EMAIL | {"to": ()}, "to: a channel of the kind email needs this setting"),
        (
            EMAIL | {"url": "https://a/planted"},
            "url (--endpoint): a channel of the kind email does not have this setting",
        ),
        (EMAIL | {"to": ("ops",)}, "ops is not an address"),
        (EMAIL | {"to": ("a@b.org c@d.org",)}, "is not an address"),
        (EMAIL | {"to": ("A <a@b.org> C <c@d.org>",)}, "is not an address"),
        (EMAIL | {"to": ("=?utf-8?q?=0A?=@b.org",)}, "is not an address"),
        (EMAIL | {"sender": "a@b.org\r\nBcc: c@d.org"}, "one line"),
        (EMAIL | {"label": "a\nb"}, "one line"),
        (EMAIL | {"host": "smtp.example.org:587"}, "without user, port and path"),
        (EMAIL | {"host": "169.254.169.254"}, "link-local or metadata"),
        (EMAIL | {"host": "smtp.straße.de"}, "host: a character such as ß could lead to another domain"),
        (EMAIL | {"to": ("ops@straße.de",)}, "another domain"),
        (WEBHOOK | {"url": "https://οδός.gr/planted"}, "another domain"),
        (EMAIL | {"user": "cluster"}, "password: a sign-in needs"),
        (SIGN_IN | {"tls": "none"}, "never sent without TLS"),
        (WEBHOOK | {"url": "http://a/planted"}, "--insecure"),
        (WEBHOOK | {"url": "file:///planted"}, "expected a URL"),
        (WEBHOOK | {"url": "https://a:planted/"}, "expected a URL"),
        (WEBHOOK | {"url": "https://a/planted\nHost: b"}, "one line"),
        (WEBHOOK | {"url": "https://2852039166/planted"}, "link-local or metadata"),
        (WEBHOOK | {"url": "https://[::ffff:a9fe:a9fe]/planted"}, "link-local or metadata"),
        (WEBHOOK | {"url": "https://METADATA.google.internal./planted"}, "link-local or metadata"),
        (WEBHOOK | {"proxy": "http://[fe80::1]:3128"}, "link-local or metadata"),
        (WEBHOOK | {"proxy": "socks5://ada:planted@proxy"}, "expected a URL such as http://proxy"),
        (WEBHOOK | {"url": "https://api.telegram.org/bot1:planted"}, "botTOKEN/sendMessage?chat_id=ID"),
        (WEBHOOK | {"url": "https://api.telegram.org/bot1:planted/sendMessage?chat_id="}, "chat_id=ID"),
        (
            WEBHOOK | {"url": "https://api.telegram.org/bot1:planted/sendMessage?chat_id=1&parse_mode=HTML"},
            "chat_id=ID",
        ),
        (WEBHOOK | {"signing_secret": "planted"}, "24 to 64 bytes"),
        (WEBHOOK | {"bearer_token": "planted ş"}, "one word"),
        (WEBHOOK | {"format": "slack", "events": True}, "only in the format json"),
        (WEBHOOK | {"ca_cert": "planted"}, "format PEM"),
    ],
)
def test_wrong_setting_is_named_without_its_secret(fields: dict[str, Any], words: str) -> None:
    with pytest.raises(Invalid) as refusal:
        open_channel(**fields)
    assert (words in refusal.value.detail, "planted" in refusal.value.detail) == (True, False), refusal.value.detail


def test_change_keeps_the_rest_but_sends_no_stored_password_to_another_server() -> None:
    mail = open_channel(**SIGN_IN)
    changed = with_changes(mail, {"tls": "implicit"})
    assert (changed.settings.port, changed.settings.to, changed.secrets) == (465, mail.settings.to, mail.secrets)
    assert with_changes(mail, {"user": ""}).secrets == {}
    hook = open_channel(**WEBHOOK, bearer_token="planted")
    for channel, changes in ((mail, {"host": "other.example.org"}), (hook, {"url": "https://other.example.org"})):
        with pytest.raises(Invalid, match="give it again"):
            with_changes(channel, changes)


def notice(name: str, kind: Any, severity: str = "critical") -> SentNotice:
    times = {"since": "2027-01-15T03:10:00.000Z", "at": "2027-01-15T03:25:30.000Z"}
    subject = {"resource": "node", "object": name, "object_name": name, "rule": "node-unreachable"}
    words = {"text": f"node {name} is unreachable", "advice": "check its power"}
    return SentNotice(id=f"{name}-{kind}", alert=name, kind=kind, severity=severity, **times, **subject, **words)


def test_message_begins_with_the_worst_and_tells_of_a_short_alert_once() -> None:
    notices = (notice("a", "start"), notice("a", "end"), notice("b", "start", "warning"), notice("c", "start"))
    cluster = Cluster(id="c", label="prod", url="https://center.example.org:1997")
    message = Notification(type="alerts", timestamp="", cluster=cluster, title="", notices=notices, undelivered=2)
    assert wording.title_of("prod", notices) == "[CRITICAL] prod: node c is unreachable (and 1 more, 1 resolved)"
    assert wording.text_of(message, 1000).splitlines() == [
        "CRITICAL: node c is unreachable",
        "  Since: 2027-01-15 03:10:00 UTC",
        "  What to do: check its power",
        "",
        "WARNING: node b is unreachable",
        "  Since: 2027-01-15 03:10:00 UTC",
        "  What to do: check its power",
        "",
        "RESOLVED: node a is unreachable",
        "  This is over. It lasted from 2027-01-15 03:10:00 UTC to 2027-01-15 03:25:30 UTC.",
        "",
        "Earlier messages that could not be delivered: 2",
        "All active alerts: girginosvm alert list",
        "Panel: https://center.example.org:1997",
    ]
    assert "Not listed here: 1 node-unreachable, 1 node-unreachable resolved." in wording.text_of(message, 330)
