"""Checks the intervals of restore tests, and of other work that a user may want once a month."""

from __future__ import annotations

import re

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase


def refuse_months(pointer: str, text: str) -> None:
    """Raise Invalid for a time such as 1M, which would be read as minutes."""
    if re.search(r"M(?![a-zA-Z])", text):
        detail = phrase(
            "{value} could mean months or minutes; write 30d for a month, or 1m for a minute", value=repr(text)
        )
        raise Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
