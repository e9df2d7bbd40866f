"""One deployment that uses everything, and the routine operations that it must survive.

To add a use or an operation, write a function in a file `uses_*.py` or `operations_*.py`: see tables.py.
"""

import importlib
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

for pattern in ("uses_*.py", "operations_*.py"):
    for file in sorted(pathlib.Path(__file__).parent.glob(pattern)):
        importlib.import_module(f".{file.stem}", __name__)
