"""The settings of the tenant portal, as people type them."""

import base64

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.access.portal.commands import ChangePortal, DisablePortal, EnablePortal
from girginosvm.features.access.portal.queries import ShowPortal


def test_settings_are_normalized_and_outlast_disabling(engine):
    engine.run(EnablePortal(public_url="https://Portal.Example.net:443/"))
    engine.run(ChangePortal(name=" Örnek ", colour="07E", trusted_proxies=("192.0.2.9/24", " 192.0.2.0/24", "")))
    status = ShowPortal().fetch(engine.reader)
    assert status.public_url == "https://portal.example.net"
    assert [warning.code for warning in status.warnings] == ["no-center"]
    engine.run(DisablePortal())
    status = ShowPortal().fetch(engine.reader)
    assert (status.enabled, status.name, status.colour) == (False, "Örnek", "#0077ee")
    assert status.trusted_proxies == ["192.0.2.0/24"]


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({}, "nothing to change"),
        ({"name": "two\nlines"}, "one line"),
        ({"colour": "red;}"}, "not a colour"),
        ({"logo": base64.b64encode(b"<svg/>").decode()}, "not a PNG, JPEG or WebP"),
        ({"logo": base64.b64encode(b"\x89PNG\r\n\x1a\n" + bytes(128 * 1024)).decode()}, "larger than 128 KiB"),
        ({"trusted_proxies": ("proxy.example.net",)}, "not an IP address"),
        ({"trusted_proxies": ("0.0.0.0/0",)}, "could claim any address"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_wrong_setting_is_refused_with_its_reason(settings, reason):
    with pytest.raises(Invalid, match=reason):
        ChangePortal(**settings).validate()
