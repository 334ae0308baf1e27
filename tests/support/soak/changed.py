"""`make test CHANGED=1`: writes the files of tests that a developer's change concerns: ``changed.py SINCE OUTPUT``.

SINCE is ``1``, or the commit after which the change begins.
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.support.soak.due import DueFiles
from tests.support.soak.records import RECORDS, read_records
from tests.support.soak.repository import Repository
from tests.support.soak.results import SoakError


def write_concerned_files(root: Path, since: str, output: Path) -> None:
    repository = Repository(root)
    base = repository.base_of_change() if since == "1" else since
    changed = repository.changes_since(base)
    if changed is None:
        raise SoakError(f"{base} is not a commit of this clone. Give CHANGED=1, or the commit before your change")
    records, files = read_records(root / RECORDS), repository.test_files()
    due = DueFiles(repository, records)
    concerned = [file for file in files if due.is_concerned(file, changed)]
    output.parent.mkdir(exist_ok=True)
    output.write_text("".join(f"{file}\n" for file in concerned))
    unrecorded = sum(file not in records for file in concerned)
    print(
        f"Changed paths since {base[:12]}: {len(changed)}. They concern {len(concerned) - unrecorded} of {len(files)} "
        f"files of tests.\n{unrecorded} further files are chosen because they have no record. {output} lists all."
    )


def main(since: str, output: str) -> int:
    try:
        write_concerned_files(Path.cwd(), since, Path(output))
    except SoakError as error:
        print(f"make test: {error}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
