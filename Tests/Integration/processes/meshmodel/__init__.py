"""Searches for config entries and requests with which real Envoys differ from a model.

The model is model.py, gateways.py, guards.py and matching.py. It follows Consul, the Gateway API and Envoy's
reference. Never derive it from Serai's source. A comment that begins with "Differs:" marks an intended difference
from Consul, and quotes the beginning of its row in docs/reference/compatibility.md.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
