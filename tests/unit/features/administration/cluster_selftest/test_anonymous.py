"""What the report of the acceptance test takes out of the free texts of hosts and servers."""

import pytest

from girginosvm.features.administration.cluster_selftest.anonymous import Anonymizer

WORDS = {
    "h1": "node-1",
    "h1.acme.example": "node-1",
    "h10": "node-2",
    "acme_vg": "pool-1",
    "Acme-Backups": "destination-1",
}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("h10 cannot reach H1 (h1.acme.example)", "node-2 cannot reach node-1 (node-1)"),
        ("dial tcp 198.51.100.7:443: no route to host", "dial tcp ADDRESS:443: no route to host"),
        ("dial tcp [2001:db8::7]:22, fe80::1%eth0, ::ffff:10.1.2.3", "dial tcp [ADDRESS]:22, ADDRESS, ADDRESS"),
        ("tap of 52:54:00:ab:cd:ef", "tap of ADDRESS"),
        ('Get "https://s3.acme.example/acme-backups?x=1": EOF', 'Get "URL EOF'),
        ("lookup nas.acme.example: no such host", "lookup NAME: no such host"),
        ("bucket acme-backups refuses ops@acme.example", "bucket destination-1 refuses MAIL"),
        ("/srv/acme/disk.qcow2: Read-only file system", "PATH: Read-only file system"),
        ("volume acme_vg/lv0, device acme_vg-lv0", "volume pool-1/lv0, device pool-1-lv0"),
        ("MTU 1500; 0.21 ms; TCP 7789-7988; QEMU 10.0.0", "MTU 1500; 0.21 ms; TCP 7789-7988; QEMU 10.0.0"),
    ],
)
def test_names_and_addresses_are_replaced_and_figures_stay(text, expected):
    assert Anonymizer(WORDS).text(text) == expected


def test_name_that_the_run_did_not_know_is_replaced_too():
    assert Anonymizer(WORDS).name("added-later") == "NAME"
