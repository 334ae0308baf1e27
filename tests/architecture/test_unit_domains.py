"""Each service of the package runs as ``unconfined_service_t``, as docs/security/selinux.md says.

AlmaLinux's policy gives that type to a service whose program has the type ``bin_t``, as all below ``/usr/bin``,
``/usr/local/bin`` and ``/usr/libexec`` have that the policy does not name. A shell gets ``initrc_t``, from which
ssh-keygen, rpm and many others change into confined types.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

UNITS = sorted((Path(__file__).parents[2] / "packaging/rpm").glob("*.service"))
# Look the type of a further program up in the policy before you add it.
ORDINARY_PROGRAMS = {"/usr/bin/girginosvm", "/usr/local/bin/worker-artifact-healthcheck.sh", "rm"}


@pytest.mark.parametrize("unit", UNITS, ids=lambda unit: unit.name)
def test_unit_has_an_ordinary_program_or_names_its_type(unit: Path) -> None:
    text = unit.read_text()
    programs = set(re.findall(r"(?m)^Exec\w+=[-+!:@]*(\S+)", text))
    assert programs
    assert programs <= ORDINARY_PROGRAMS or "\nSELinuxContext=system_u:system_r:unconfined_service_t:s0\n" in text
