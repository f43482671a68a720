"""What the installer keeps, and when it installs again."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from phalanx_harness import install, wait_until

#: Its command kills it, and writes into the folder a moment later.
KILLED_INSTALLER = """
from phalanx_harness import install
install.kept("test", "a", lambda it: it.run("sh", "-c", f"kill -9 $PPID; sleep 0.5; touch {it.folder}/late ../ended"))
"""


class Install(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, XDG_CACHE_HOME=str(self.directory / "cache")))
        self.filled = []

    def fill(self, installation):
        self.filled.append(installation.folder)
        installation.run("sh", "-c", "sleep 0.1; touch whole")

    def test_each_request_is_installed_once_also_side_by_side(self):
        def ask(request):
            return (install.kept("test", request, self.fill) / "whole").exists()

        with ThreadPoolExecutor(6) as threads:
            self.assertTrue(all(threads.map(ask, "ababab")))
        self.assertEqual(len(self.filled), 2)

    def test_nothing_is_left_of_a_killed_installation(self):
        self.assertLess(subprocess.run([sys.executable, "-c", KILLED_INSTALLER]).returncode, 0)
        folder = install.kept("test", "a", self.fill)
        wait_until("its command has ended", (install.cache() / "ended").exists)
        self.assertEqual(sorted(os.listdir(folder)), [install.COMPLETE, "whole"])

    def test_a_failed_installation_is_not_kept(self):
        with self.assertRaises(subprocess.CalledProcessError):
            install.kept("test", "a", lambda installation: installation.run("false"))
        self.assertTrue((install.kept("test", "a", self.fill) / "whole").exists())

    def test_what_nobody_asks_for_is_removed(self):
        unused = install.kept("test", "a", self.fill)
        used = install.kept("test", "b", self.fill)
        long_ago_s = time.time() - install.UNUSED_S_MAX - 1
        os.utime(unused / install.COMPLETE, (long_ago_s, long_ago_s))
        install.kept("test", "c", self.fill)
        self.assertEqual([unused.exists(), used.exists()], [False, True])

    def test_a_request_to_pip_changes_with_the_files_that_it_names(self):
        (self.directory / "local").mkdir()
        files = {"requirements.txt": "-r more.txt\n./local[extra]", "more.txt": "a==1", "local/code.py": ""}
        requests = set()
        for change in [{}, {"more.txt": "a==2"}, {"local/code.py": "x = 1"}, {}]:
            for name, text in (files | change).items():
                (self.directory / name).write_text(text)
            with mock.patch.object(install, "kept") as kept:
                install.pip(str(self.directory / "requirements.txt"))
            requests.add(repr(kept.call_args.args[1]))
        self.assertEqual(len(requests), 3)


if __name__ == "__main__":
    unittest.main()
