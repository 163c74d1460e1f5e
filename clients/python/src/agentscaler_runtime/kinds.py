"""How long each kind of request takes. No I/O."""

import math
from collections import deque
from dataclasses import dataclass, field
from typing import Final

from agentscaler_runtime.signature import Signature
from agentscaler_runtime.socket_activity import IDLE_SECONDS

QUICK_SECONDS: Final = 1.0
"""A request is *overdue* after this time. A kind is *quick* if its requests take less on average."""
SETTLE_SECONDS: Final = IDLE_SECONDS + 3.0
"""What a connection that can idle gets in addition: the silence that shows it, and time to send a first screen."""
WARM_UP_SECONDS: Final = 5.0
"""A kind is tried again if its only request took less than this. A first request often loads code or connects.
The same applies to connections at any time, because a burst of them slows down their first screens."""
SAMPLES: Final = 10


@dataclass(eq=False, slots=True)
class Kind:
    """The requests with one signature.

    Attributes:
        signature: What they have in common.
        seconds: The durations of the latest ones.
        waiting: How many wait to start.
        running: How many the agent is executing.
        overdue: How many of those are overdue.
        was_quick: Whether all of a full set of durations have ever been quick.
        paused_until: Until then, they do not start above the limit, because the agent has refused one there.
        replies_late: Whether the agent has replied to the opening message of such a connection after a silence.
    """

    signature: Signature
    seconds: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES))
    waiting: int = 0
    running: int = 0
    overdue: int = 0
    was_quick: bool = False
    paused_until: float = -math.inf
    replies_late: bool = False

    @property
    def is_quick(self) -> bool:
        """Whether the next request will probably be quick. One overdue request can be an outlier."""
        return self.overdue <= 1 and sum(self.seconds) < QUICK_SECONDS * len(self.seconds)

    @property
    def may_be_quick(self) -> bool:
        """Whether a guess is worth it: the kind is new, or has been quick.

        A stall of the agent makes every kind slow. Without guesses, a full pod would not see that it is over.
        """
        bound = WARM_UP_SECONDS if len(self.seconds) == 1 or self.signature.can_idle else QUICK_SECONDS
        return not self.overdue and (self.was_quick or min(self.seconds, default=0.0) < bound)

    @property
    def may_fall_idle(self) -> bool:
        """Whether these are connections that are not known to stay active, such as those of a page's open tabs."""
        return self.signature.can_idle and (self.is_quick or self.may_be_quick)

    @property
    def keeps_workers(self) -> bool:
        """Whether a quick request could wait long for the workers that this kind has or gets."""
        return bool(self.overdue) or self.signature.can_idle or not self.is_quick

    def record(self, seconds: float) -> None:
        """Record the duration of a request."""
        self.seconds.append(seconds)
        self.was_quick = self.was_quick or (len(self.seconds) == SAMPLES and max(self.seconds) < QUICK_SECONDS)

    def stop_idling(self) -> None:
        """Note that the agent has finished a subscription of this kind. Its silence was work, so it is a plain run."""
        if self.signature.can_idle:
            self.signature = self.signature._replace(can_idle=False)
            self.seconds.clear()
            self.was_quick = False

    def replied_late(self) -> None:
        """Note that the silence after an opening message was work, which the durations so far have left out."""
        if not self.replies_late:
            self.seconds.clear()
            self.replies_late, self.was_quick = True, False

    def work_seconds(self, open_seconds: float) -> float:
        """Return the part of a request's time that counts as its duration."""
        return max(open_seconds - SETTLE_SECONDS, 0.0) if self.signature.can_idle else open_seconds
