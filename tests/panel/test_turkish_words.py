"""The Turkish catalogues have one word for each concept (docs/reference/glossary.md), and whole phrases.

These tests need no browser.
"""

from __future__ import annotations

import ast
import json
import re
from functools import cache
from pathlib import Path

from tests.architecture.test_error_translations import literal_texts, modules, untranslatable_texts
from tests.architecture.test_message_catalogues import CATALOGUE_LINE, catalogue

ASSETS = Path(__file__).parents[2] / "assets"
# The beginning of a word, and what to write instead.
REJECTED = {
    "belirte[çc]": "token",
    "yansı(?!t|y[ao]n|r)": "mirror sunucusu",
    "çoğalt|kopyalanan disk": "replikasyon, replike edilen",
    "yedek düğüm": "standby düğüm",
    "şablon(?! olabilir)": "hazır ayar",
    "öykün": "emüle",
    "ilke(?!n\\b)": "politika",
    "sına(?:\\b|[mnry])": "test",
    "ileti(?:\\b|ler|si|yi)": "mesaj",
    "yinele": "tekrarla",
    "süzge": "filtre",
    "vekil": "proxy",
    "ulaşılam": "erişilemiyor",
    "öteki": "diğer",
    "işçi süre": "worker süreci",
    "ince havuz": "thin havuz",
    "(?:aygıt|ürün) yazılımı": "firmware",
    "dış kimli": "harici kimlik",
    "konuk ajan": "konuk aracısı",
    "süreli izi?n": "lease",
    "yaşam sinyal": "heartbeat",
    "bağlantı noktas": "port",
}
# The ending of a word depends on its last vowel, which is unknown for a value.
GLUED_SUFFIX = re.compile(r"\{\w+\}['\u2019]?[a-zçğ\u0131öşü]")
# A command with its object behind a colon: "Diski büyüt: 1".
ASSEMBLED = re.compile(r"^[^:]*: \{\w+\}$|^\{\w+\}: ")
# Parts of the drivers' sentences, and sentences without words of their own.
FRAGMENTS = {", not {}", "DRBD: {}", "cannot {}: {}", "girginosvm-disks.socket: {}", "the ISO file"}


@cache
def texts() -> dict[tuple[str, str], str]:
    """All Turkish texts of the panel and the portal, by file and key."""
    return {
        (path.relative_to(ASSETS).as_posix(), json.loads(key)): json.loads(text)
        for path in ASSETS.glob("*/i18n/tr*.js")
        for key, text in CATALOGUE_LINE.findall(path.read_text(encoding="utf-8"))
    }


def sentence_templates() -> set[str]:
    return {re.sub(r"\{\d\}", "{}", template) for template in catalogue("tr_sentences")}


def test_rejected_words_are_not_used() -> None:
    assert len(texts()) > 7000
    assert [
        f"{place}: write {better}"
        for word, better in REJECTED.items()
        for place, text in texts().items()
        if re.search(rf"\b(?:{word})", text.replace("İ", "i").lower())
    ] == []


def test_no_placeholder_reads_as_active_directory() -> None:
    assert [place for place, text in texts().items() if re.search(r"\bAD\b", text)] == []


def test_no_suffix_is_glued_to_a_value() -> None:
    assert [place for place, text in texts().items() if GLUED_SUFFIX.search(text)] == []


def test_buttons_and_titles_are_whole_phrases() -> None:
    assert [
        (file, key)
        for (file, key), text in texts().items()
        if key.endswith((".do", ".title")) and "{name}" in text.replace("{n}", "{name}") and ASSEMBLED.search(text)
    ] == []


def test_titles_of_operations_end_in_their_object() -> None:
    """Messages name a kind of operation by its title without that end."""
    titles = {key: text for key, text in catalogue("tr").items() if key.startswith("op.")}
    assert {key: text for key, text in titles.items() if not text.endswith(": {name}")} == {}


def test_errors_of_drivers_are_translated() -> None:
    errors = {
        text
        for name, tree in modules().items()
        if name.startswith("hypervisor/") and not name.startswith("hypervisor/fake/")
        for text in untranslatable_texts(tree)
    }
    assert sorted(errors - FRAGMENTS - sentence_templates()) == [], "add them to assets/web/i18n/tr_sentences.js"


def test_translated_sentences_are_in_the_source_and_have_their_values() -> None:
    in_source = {
        text
        for tree in modules().values()
        for node in ast.walk(tree)
        if isinstance(node, ast.Constant | ast.JoinedStr)
        for text in literal_texts(node, [])
    }
    assert sorted(sentence_templates() - in_source) == []
    for template, turkish in catalogue("tr_sentences").items():
        assert set(re.findall(r"\{\w+\}", turkish)) <= set(re.findall(r"\{\d\}", template)), template
