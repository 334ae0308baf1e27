"""Name servers that a host knows, and which of them its guests can reach."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.hypervisor.net.name_servers import name_servers

STUB = "# by systemd-resolved\nnameserver 127.0.0.53\noptions edns0 trust-ad\nsearch example.org\n"


@pytest.mark.parametrize(
    ("files", "found"),
    [
        (("nameserver 10.0.0.53\nnameserver 10.0.1.53\n",), ("10.0.0.53", "10.0.1.53")),
        ((STUB, "nameserver 10.0.0.53\n"), ("10.0.0.53",)),
        ((STUB, "", "nameserver 10.0.0.53\n"), ("10.0.0.53",)),
        (("nameserver 127.0.0.1\nnameserver 10.0.0.53\n", "nameserver 10.9.9.9\n"), ("10.0.0.53",)),
        (("nameserver\t10.0.0.53   # office\n;nameserver 10.0.0.54\n",), ("10.0.0.53",)),
        (
            ("nameserver fe80::1%eth0\nnameserver 2001:db8::53\nnameserver 0.0.0.0\nnameserver\nnameserver x\n",),
            ("2001:db8::53",),
        ),
        (("nameserver ::1\nnameserver 10.0.0.53\n", "nameserver fd00::53\n"), ("10.0.0.53", "fd00::53")),
        (
            ("nameserver 10.0.0.53\n" * 2 + "".join(f"nameserver 10.0.0.{n}\n" for n in range(4)),),
            ("10.0.0.53", "10.0.0.0", "10.0.0.1"),
        ),
        ((STUB,), ()),
        ((), ()),
    ],
)
def test_name_servers_skip_local_resolvers(tmp_path: Path, files: tuple[str, ...], found: tuple[str, ...]) -> None:
    places = [tmp_path / "missing"]
    for n, text in enumerate(files):
        places.append(tmp_path / str(n))
        places[-1].write_text(text, encoding="utf-8")
    assert name_servers(map(str, places)) == found
