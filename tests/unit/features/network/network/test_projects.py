"""Names of projects."""

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.host.vm_types import Counters
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.monitoring.metrics.prometheus import format_metrics
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm


@pytest.mark.parametrize("project", ["a\nb", "a\x1b[2J", "a\x9b", "a\u2028b"])
def test_new_project_with_a_control_character_is_refused(engine, project):
    engine.furnish()
    for create in (
        lambda: create_vm(engine, "web", project=project),
        lambda: engine.run(CreateVpc(name="vpc", cidr="10.9.0.0/24", project=project)),
        lambda: engine.run(AddNetwork(name="net", bridge="br9", cidr="10.9.0.0/24", project=project)),
    ):
        with pytest.raises(Invalid, match="control character"):
            create()


def test_other_texts_are_accepted(engine):
    engine.furnish()
    assert create_vm(engine, "web", project="Şişli\u00a0A.Ş. / 👩\u200d💻", notes="two\nlines")["vm"]


def test_stored_project_keeps_working():
    engine = Engine(level=2)
    engine.furnish()
    create_vm(engine, "old", project="a\tb")
    engine.run(ReportRelease(node="n1", release="0.3.0", level=3))
    steps = engine.machine.pending_schema_steps(3)
    engine.run(RaiseFeatureLevel(level=3, voters=("n1",), reached=("n1",), steps=steps))
    assert create_vm(engine, "new", project="a\tb")["vm"]
    engine.close()


def test_metrics_pass_no_control_character_on():
    counters = Counters(**dict.fromkeys(Counters.__struct_fields__, 0))
    assert 'project="a\\n\ufffd[2J\ufffd"' in next(format_metrics("vm", [({"project": "a\n\x1b[2J\r"}, counters)]))
