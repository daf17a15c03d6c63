"""The folder that `tests.support.slow_disk` adds to the ``PYTHONPATH`` of a member."""
