"""Memory that is resident while it is held, and leaves the process when it is freed."""

import mmap

HUGE_PAGE_BYTES = 2 * 2**20


class Block:
    """Resident memory from an anonymous mapping, which bypasses the allocator's pools.

    Attributes:
        size_bytes: The size, rounded up to whole pages.
    """

    def __init__(self, size_bytes: int) -> None:
        pages = max(1, -(-size_bytes // mmap.PAGESIZE))
        self.size_bytes = pages * mmap.PAGESIZE
        self._map = mmap.mmap(-1, self.size_bytes, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
        if self.size_bytes >= HUGE_PAGE_BYTES:
            self._map.madvise(mmap.MADV_HUGEPAGE)  # a quarter of the CPU time; many agents share a small machine
        self._map[:: mmap.PAGESIZE] = b"\x01" * pages  # the kernel allocates a page on its first write

    def free(self) -> None:
        """Free the memory now instead of when the last reference is dropped. Repeated calls do nothing."""
        self._map.close()
