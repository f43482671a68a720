"""`testing/harness/test` never reports a skip as a pass."""

import subprocess

import pytest
from phalanx_harness import ROOT


@pytest.mark.parametrize(
    "source, passes",
    [
        ("def test_other(): pass", True),
        ("def test_other(): pytest.skip('no broker')", False),
        ("pytest.importorskip('no_such_client')", False),
    ],
)
def test_a_skipped_test_fails_its_suite(tmp_path, source, passes):
    (tmp_path / "test_one.py").write_text("def test_one(): pass\n")
    (tmp_path / "test_other.py").write_text(f"import pytest\n{source}\n")
    assert (subprocess.run([ROOT / "testing/harness/test", tmp_path]).returncode == 0) == passes
