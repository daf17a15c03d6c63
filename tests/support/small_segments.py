"""An environment for in-process members, whose logs have segments of 4 MiB on a real disk.

A new member fills its spare segment with zeros at once. With the usual 64 MiB, that costs more than
the whole of most tests. Servers in separate processes keep the usual size.
"""

import asyncio

from coordinator.node.environment import DiskDirectory, SystemEnvironment
from coordinator.storage.segments import FIRST_SEGMENT_BYTES
from coordinator.storage.wal import open_log


class _Directory(DiskDirectory):
    async def open_log(self, notify):
        return await asyncio.to_thread(
            open_log,
            self._directory.log_path,
            notify=notify,
            on_sync=self._on_sync,
            segment_bytes=FIRST_SEGMENT_BYTES,
        )


class SmallSegments(SystemEnvironment):
    """The real machine, where every log segment has the size of a log's first one."""

    async def open_directory(self, path):
        opened = await super().open_directory(path)
        return _Directory(opened._directory, self.sync_times, self.commit_times)
