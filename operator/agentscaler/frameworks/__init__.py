"""One declarative module per agent framework, with its metric names, defaults and native settings.

Five of the frameworks publish a performance guide. These fields and tools implement its recommendations:

- Autoscaling and load balancing: `spec.tuning.replicas` and `spec.gate.shareQueue`.
- A limit on concurrent runs, with a queue: `spec.tuning.workers` and `spec.gate.queueSize`.
- Targets for latency, errors and memory: `spec.objectives`.
- Timeouts: `spec.gate.runTimeoutSeconds` and `spec.gate.callTimeoutSeconds`.
- A graceful shutdown: the gate's drain.
- Retries, a circuit breaker and a limit on connections: `spec.gate.providers`, `spec.tuning.circuitBreaker` and
  `spec.gate.maxConcurrentCalls`.
- Failover: a gateway behind the egress proxy, or the agent's own code with `spec.gate.neverHold`.
- A cache with a size and a TTL: `spec.gate.cache` and `spec.tuning.cache`.
- The sizes of connection and thread pools: the settings file.
- Monitoring and load tests: the chart's dashboard and alerts, and `agentscaler simulate`.

Advice about the inside of the agent, such as parallel tools, batching or shorter prompts, is left to the user's code.

Each of the five was run with a mock provider, for concurrency, the cache and an outage of 10 seconds. All but
AgentGraph were also run with a tool call and a stream. GenericAgents' `SemanticKernelAIService` was not run.
"""
