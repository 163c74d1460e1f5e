"""The long-term counts of the objectives. `lateness` and `error_budget` define them."""

from agentscaler.core.estimators.slo.error_budget import budget_burns, count_ended
from agentscaler.core.estimators.slo.lateness import CAUTION, caution, count_late

__all__ = ["CAUTION", "budget_burns", "caution", "count_ended", "count_late"]
