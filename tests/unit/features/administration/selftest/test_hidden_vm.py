"""The VM of the self-test is in no list of domains, so the cluster never reports it as an unmanaged VM."""

import contextlib

import libvirt

from girginosvm.core.host.selftest_names import SELFTEST_VM
from girginosvm.hypervisor.libvirt.domain_list import list_domains

DOMAIN = f"""<domain type="test"><name>selftest</name><uuid>{SELFTEST_VM}</uuid>
<memory>1024</memory><os><type>hvm</type></os></domain>"""


def test_vm_of_selftest_is_not_listed():
    with contextlib.closing(libvirt.open("test:///default")) as connection:
        before = list_domains(connection)
        domain = connection.defineXML(DOMAIN)
        try:
            assert list_domains(connection) == before
        finally:
            domain.undefine()
