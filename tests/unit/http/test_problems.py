"""A problem carries its detail and hint in English, and as template and values."""

import msgspec

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.http.problems import problem_document, problem_from_document

TAKEN = Conflict("name-taken", phrase("VM {name} exists", name="web"), hint=phrase("wait {count} s", count=1995))


def document(problem):
    return msgspec.json.decode(msgspec.json.encode(problem_document(problem)))


def test_document_has_english_texts_and_their_values():
    sent = document(TAKEN)
    assert (sent["detail"], sent["hint"]) == ("VM web exists", "wait 1995 s")
    assert sent["detail_said"] == {"code": "VM {name} exists", "values": {"name": "web"}}
    assert sent["hint_said"] == {"code": "wait {count} s", "values": {"count": "1995"}}


def test_plain_texts_have_no_values():
    assert not {"detail_said", "hint_said"} & document(Conflict("busy", "from the host", hint="df")).keys()


def test_field_error_has_its_values():
    detail = phrase("at most {count}", count=3)
    (sent,) = document(Invalid("body-invalid", detail, errors=(field_error("/vms", detail),)))["errors"]
    assert sent == {
        "pointer": "/vms",
        "detail": "at most 3",
        "detail_said": {"code": "at most {count}", "values": {"count": "3"}},
    }


def test_problem_of_another_node_stays_translatable():
    assert problem_from_document(document(TAKEN)).body() == TAKEN.body()


def test_problem_within_another_stays_translatable():
    outer = clauses([TAKEN.cause, "from the host"])
    assert outer.text == "VM web exists; from the host"
    assert outer.values == {"first": [TAKEN.detail_message], "rest": "from the host"}


def test_exception_raised_with_a_phrase_stays_translatable():
    assert phrase("{reason}", reason=ValueError(TAKEN.detail_message)).values == {"reason": [TAKEN.detail_message]}
    assert phrase("{reason}", reason=OSError(2, "gone")).values == {"reason": "[Errno 2] gone"}


def test_new_hint_drops_the_values_of_the_old_one():
    problem = problem_from_document(document(TAKEN))
    problem.set_hint("df")
    assert (problem.hint, problem.hint_message) == ("df", None)


def test_only_plain_placeholders_of_the_template_are_filled():
    assert phrase("{first} {second}", first="{second}", second="x").text == "{second} x"
    assert Message("{name.__class__} {unknown}", {"name": "web"}).text == "{name.__class__} {unknown}"
