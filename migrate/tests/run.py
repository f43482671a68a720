"""Runs the tests of each source side by side, on the program and the client as they are in the checkout."""

import os
import subprocess
import sys

from phalanx_harness import ROOT, install

if status := install.main(["original", "rabbitmq"]) or install.main(["original", "kafka"]):
    sys.exit(status)
tests = ROOT / "migrate/tests"
os.environ["PYTHONPATH"] += f":{ROOT}/migrate/src:{ROOT}/clients/python/src"
os.environ["PATH"] = f"{tests}/bin:{os.environ['PATH']}"
options = ["-q", "-rPfE", "--tb=short", "-pno:cacheprovider", "-n3", "--dist=loadgroup"]
sys.exit(subprocess.call([sys.executable, "-m", "pytest", tests, *options, *sys.argv[1:]]) and 1)
