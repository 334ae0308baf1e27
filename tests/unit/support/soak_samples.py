"""The texts of the test files that the tests of `make soak` put into their own repository."""

HEAD = "import os, pathlib, time, pytest\nNOTES = pathlib.Path(os.environ['NOTES'])\n"
PASSING = "@pytest.mark.soak\ndef test_it():\n    assert True\n"
FAILING = "@pytest.mark.soak\ndef test_it():\n    assert 1 == 2\n"
SKIPPED = "@pytest.mark.soak\ndef test_it():\n    pytest.skip()\n"
ENDLESS = """
@pytest.fixture
def disk():
    (NOTES / "disk").touch()
    yield
    (NOTES / "disk").unlink()

@pytest.mark.soak
def test_it(disk):
    time.sleep(120)
"""
