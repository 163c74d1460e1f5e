"""Converts HorizontalPodAutoscalers and KEDA ScaledObjects to AgentDeployments. Pure."""
