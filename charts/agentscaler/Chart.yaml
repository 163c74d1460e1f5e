apiVersion: v2
name: agentscaler
description: Keeps services of LLM agents inside their objectives by moving replicas, workers, cache and circuit breaker as one explained decision.
type: application
version: 0.2.0
appVersion: 0.2.0
# The rules of the CRD name fields (`fieldPath`), which older API servers refuse.
kubeVersion: ">=1.29.0-0"
keywords: [autoscaling, llm, agents, prometheus, operator]
