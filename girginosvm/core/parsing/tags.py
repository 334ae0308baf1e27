"""The one rule for comparing tags, of VMs and of nodes: their letter case does not matter."""

from __future__ import annotations

import string
from typing import Final

TURKISH_LETTERS: Final = "ÇĞİÖŞÜçğıöşü"
_DOT_ABOVE: Final = "\u0307"  # other languages write the small İ as an i with this mark
# A fixed table, so that the result depends on neither the locale nor the version of Unicode. Log commands use it.
_NORMAL_LETTERS: Final = str.maketrans(
    string.ascii_uppercase + TURKISH_LETTERS, string.ascii_lowercase + "cgiosu" * 2, _DOT_ABOVE
)


def normal_tag(text: str) -> str:
    """Return a tag as it is compared: in lower case, and with Turkish letters replaced by those of ASCII.

    The tags of VMs have only ASCII letters, for which SQLite's ``lower`` gives the same result.
    """
    return text.translate(_NORMAL_LETTERS)
