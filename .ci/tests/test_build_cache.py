"""`.ci/build-cache` with the real cargo, on a project of two small crates."""

import os
import re
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

BUILD_CACHE = Path(__file__).resolve().parents[1] / "build-cache"
RUN = "cargo run --offline -p app"
#: Each checkout gives its files this time, as an archive does. Cargo alone would never see a change.
LONG_AGO_S = 10**9
FILES = {
    "Cargo.toml": "[workspace]\nmembers = ['app', 'base']\nresolver = '3'\n[profile.dev]\ndebug = false\n",
    "base/Cargo.toml": "[package]\nname = 'base'\nedition = '2024'\n",
    "base/src/lib.rs": 'pub const WORD: &str = include_str!("word"); pub const COUNT: &str = env!("COUNT");',
    "base/src/word": "one",
    "base/build.rs": """fn main() {
        println!("cargo::rerun-if-changed=../watched");
        println!("cargo::rustc-env=COUNT={}", std::fs::read_dir("../watched/inner").unwrap().count());
    }""",
    "watched/inner/a": "",
    "watched/inner/b": "",
    "app/Cargo.toml": "[package]\nname = 'app'\nedition = '2024'\n[dependencies]\nbase.path = '../base'\n",
    "app/src/main.rs": 'fn main() { println!("{} {}", base::WORD, base::COUNT); }',
}
TWO = {"base/src/word": "two"}


class BuildCache(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.variables = {name: value for name, value in os.environ.items() if name != "CARGO_TARGET_DIR"}
        self.variables |= {"CI": "true", "XDG_CACHE_HOME": str(self.directory / "cache"), "CARGO_TERM_COLOR": "never"}
        self.check_out()

    def check_out(self, changes={}, name="checkout"):
        self.checkout = self.directory / name
        shutil.rmtree(self.checkout, ignore_errors=True)
        for file, text in (FILES | changes).items():
            if text is not None:
                (self.checkout / file).parent.mkdir(parents=True, exist_ok=True)
                (self.checkout / file).write_text(text)
        for path in self.checkout.rglob("*"):
            os.utime(path, (LONG_AGO_S, LONG_AGO_S))

    def run_ci(self, script=RUN):
        command = [BUILD_CACHE, "sh", "-c", script]
        return subprocess.run(command, cwd=self.checkout, env=self.variables, capture_output=True, text=True)

    def expect(self, printed, compiled):
        ran = self.run_ci()
        self.assertEqual(ran.stdout.splitlines()[-1], printed, ran.stderr)
        self.assertEqual(re.findall(r"Compiling (\w+)", ran.stderr), compiled)

    def test_only_what_depends_on_a_changed_or_deleted_file_is_built(self):
        self.expect("one 2", ["base", "app"])
        self.check_out()
        self.expect("one 2", [])
        self.check_out({"app/src/main.rs": FILES["app/src/main.rs"] + "\n"})
        self.expect("one 2", ["app"])
        self.check_out(TWO)
        self.expect("two 2", ["base", "app"])
        self.check_out(TWO | {"watched/inner/b": None})
        self.expect("two 1", ["base", "app"])
        self.check_out({"base/src/word": None})
        self.assertIn("couldn't read", self.run_ci().stderr)

    def test_a_change_is_not_forgotten_in_a_run_that_builds_nothing(self):
        self.run_ci()
        self.check_out(TWO)
        self.run_ci("true")
        self.check_out(TWO)
        self.expect("two 2", ["base", "app"])

    def test_what_a_killed_run_has_built_is_not_trusted(self):
        self.run_ci()
        self.check_out(TWO)
        self.assertLess(self.run_ci(f"{RUN} && kill -9 $PPID").returncode, 0)
        self.check_out()
        self.expect("one 2", ["base", "app"])

    def test_what_somebody_else_has_built_into_the_cache_is_not_trusted(self):
        self.run_ci()
        (self.checkout / "base/src/word").write_text("two")
        subprocess.run(RUN.split(), cwd=self.checkout, env=self.variables, capture_output=True, check=True)
        self.check_out()
        self.expect("one 2", ["base", "app"])

    def test_a_file_that_is_changed_and_put_back_during_a_run_counts_as_changed(self):
        self.run_ci(f"printf two >base/src/word && {RUN} && printf one >base/src/word")
        self.check_out()
        self.expect("one 2", ["base", "app"])

    def test_a_checkout_at_another_path_builds_only_what_has_changed(self):
        self.run_ci()
        self.check_out(name="else where")
        self.expect("one 2", [])
        self.check_out(name="third")
        self.expect("one 2", [])
        self.check_out(TWO, name="fourth")
        self.expect("two 2", ["base", "app"])

    def test_a_crate_that_knows_its_path_is_built_again_at_another(self):
        changes = {"app/src/main.rs": 'fn main() { println!(env!("CARGO_MANIFEST_DIR")); }'}
        self.check_out(changes, name="first one")
        self.run_ci()
        self.check_out(changes, name="builds nothing")
        self.run_ci("true")
        self.check_out(changes)
        self.expect(f"{self.checkout}/app", ["app"])

    def test_a_build_script_that_tells_its_path_runs_again_at_another(self):
        script = """fn main() {
            println!("cargo::rerun-if-changed=build.rs");
            println!("cargo::rustc-env=COUNT={}", std::env::current_dir().unwrap().display());
        }"""
        for name in ["checkout", "elsewhere"]:
            self.check_out({"base/build.rs": script}, name)
            self.expect(f"one {self.checkout}/base", ["base", "app"])

    def test_a_cache_from_the_future_is_not_trusted(self):
        self.run_ci()
        tomorrow_s = time.time() + 24 * 3600
        for path in (self.directory / "cache").rglob("*"):
            os.utime(path, (tomorrow_s, tomorrow_s))
        self.check_out(TWO)
        self.expect("two 2", ["base", "app"])

    def test_two_runs_do_not_share_the_cache(self):
        (self.directory / "second").mkdir()
        ran = self.run_ci(f"cd ../second && {BUILD_CACHE} test ! -e target")
        self.assertEqual(ran.returncode, 0, ran.stderr)
        self.assertEqual(self.run_ci(f"{BUILD_CACHE} true").returncode, 2)

    def test_times_stay_outside_ci_and_beside_a_target_folder_of_ones_own(self):
        self.variables["CI"] = ""
        self.run_ci("mkdir target")
        self.variables["CI"] = "true"
        self.assertEqual(self.run_ci("exit 7").returncode, 7)
        self.assertEqual({(self.checkout / file).stat().st_mtime for file in FILES}, {LONG_AGO_S})


if __name__ == "__main__":
    unittest.main()
