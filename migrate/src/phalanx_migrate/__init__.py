"""Migrates a running RabbitMQ, Kafka or SQS to Phalanx. This is a program, and has no public API."""

import sys
from pathlib import Path

# The packages bundle the Python client, so that installing them never asks an index for a name that this
# project does not own (docs/adr/0067). A checkout has no such folder, and uses the client on its path.
_BUNDLED = Path(__file__).with_name("_bundled")
if _BUNDLED.is_dir():
    sys.path.insert(0, str(_BUNDLED))
