"""The folders of the package that hold no code."""

from __future__ import annotations

from pathlib import Path
from typing import Final

ASSETS: Final = Path(__file__).parents[2] / "assets"
"""The files of the panel, the help pages of error codes, and the list of common passwords."""

DOCS: Final = Path(__file__).parents[2] / "docs"
"""The documentation, in Markdown."""
