"""A model provider's response in the gate's response cache, and when it may be served.

An agent that rejects an answer, for example because it cannot parse it, often sends the identical call again. If the
cache replayed the answer, every such retry would fail in the same way.

Invariant: a call that may be such a retry goes to the provider. The exception is an answer that the provider has
repeated so often that asking again is futile.

Example: a run (an agent request) gets an answer, and the same call arrives 3 s later. If that run is still open, the
call goes to the provider. If the run has succeeded and only newer runs are open, the cache replays the answer.
"""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from typing import Final

RETRY_SECONDS: Final = 15.0
"""An identical call within this time may be a retry. LangChain's default backoff stays below it for five attempts."""
SETTLED_ANSWERS: Final = 10
"""After this many equal answers in a row, repeated calls are served from the cache. A retry loop would end sooner."""

Headers = tuple[tuple[str, str], ...]


@dataclass(eq=False, slots=True)
class Entry:
    """One response. Times are on the monotonic clock.

    Attributes:
        headers: The headers that are replayed.
        body: In small pieces. With whole bodies of mixed sizes, the heap fragments to almost twice the cache's size.
        tokens: The token counts in the response.
        created_at: When the provider created the response.
        lifetime_seconds: The age up to which the provider allows reuse.
        seen_at: When the agent last got the response or asked for it again.
        content_hash: A hash of the generated content. Embeddings have none, as no agent asks for a better vector.
        equal_answers: How many responses in a row had this content.
    """

    headers: Headers
    body: tuple[bytes, ...]
    tokens: Mapping[str, int]
    created_at: float
    lifetime_seconds: float
    seen_at: float
    content_hash: bytes | None = None
    equal_answers: int = 1

    @property
    def size_bytes(self) -> int:
        """The memory that the entry uses."""
        # `sys.getsizeof` does not include the items of a tuple, so each tuple is listed together with its items.
        headers = (part for header in self.headers for part in (header, *header))
        parts = (
            self.body,
            *self.body,
            self.tokens,
            self.headers,
            *headers,
            self.content_hash,
            self.created_at,
            self.seen_at,
        )
        return sum(map(sys.getsizeof, (self, *parts)))

    def may_be_retried(self, now: float, only_new_runs_since: Callable[[float], bool]) -> bool:
        """Return whether an identical call may be the retry of a run that has rejected this answer.

        `only_new_runs_since` returns whether all of the agent's work began after a time, and no run has failed since.
        """
        is_embedding = self.content_hash is None
        if is_embedding or self.equal_answers >= SETTLED_ANSWERS:  # asking again would give the same answer
            return False
        return now - self.seen_at < RETRY_SECONDS and not only_new_runs_since(self.seen_at)

    async def pieces(self) -> AsyncIterator[bytes]:
        """Yield the body."""
        for piece in self.body:
            yield piece
