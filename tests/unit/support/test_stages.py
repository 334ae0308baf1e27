"""The list of stages with which `make test` and `.ci/run` end."""

import os
import subprocess
from pathlib import Path

STAGE = Path(__file__).parents[3] / "build/stage.sh"


def test_outermost_stage_lists_all_stages_once_and_keeps_the_exit_code():
    command = [STAGE, "whole", "sh", "-ec", '"$0" first true; "$0" "second one" sh -c "exit 3"; "$0" third true', STAGE]
    done = subprocess.run(command, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, check=False)
    _, heading, *stages, processor = done.stdout.splitlines()
    assert (done.returncode, heading.split()[-1], " cores of " in processor) == (3, "seconds", True)
    assert [(line[:34].rstrip(), line[34:].split()[2:]) for line in stages] == [
        ("whole", ["FAILED"]),
        ("  first", []),
        ("  second one", ["FAILED"]),
    ]
