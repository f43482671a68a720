"""What a run is to do. It passes into the cluster's namespaces as JSON."""

from dataclasses import dataclass

RELEASED_TAG = "released"


@dataclass(frozen=True)
class Plan:
    scenarios: list[str]
    binary: str
    #: The checkout whose chart, manifests and Python client are tested.
    source: str
    #: Empty unless a scenario needs it.
    released_binary: str
    released_source: str
    #: A Python environment with the client libraries.
    clients: str
    #: Each scenario gets a folder in it.
    work: str
    #: Of the binary's image.
    tag: str
    #: Messages a second on each lane.
    rate: int
    jobs: int
    judges_pauses: bool
