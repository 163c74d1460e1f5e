"""The autoscalers and reference schedules that the operator is compared with."""
