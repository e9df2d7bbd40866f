"""The parts of `Tests/Integration/processes/run`."""
