# Generated from the models by `python -m agentscaler.api.crd`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: agentdeployments.agentscaler.dev
spec:
  group: agentscaler.dev
  names:
    kind: AgentDeployment
    listKind: AgentDeploymentList
    plural: agentdeployments
    singular: agentdeployment
    shortNames:
    - agd
    categories:
    - all
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      description: Available, delivered, signals known.
    - name: Status
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      description: Why it is Ready or not.
    - name: Replicas
      type: integer
      jsonPath: .status.replicas
      description: Pods of the target.
    - name: Workers
      type: integer
      jsonPath: .status.settings.workers
      description: Concurrent runs in one pod.
    - name: Cache
      type: string
      jsonPath: .status.settings.cache.size
      description: Size of the cache of one pod.
    - name: Diagnosis
      type: string
      jsonPath: .status.diagnosis
      description: What limits the service.
    - name: Reason
      type: string
      jsonPath: .status.lastDecision.reason
      description: Why the last decision moved something.
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
      description: Age of the object.
    - name: Summary
      type: string
      jsonPath: .status.lastDecision.summary
      description: What the last decision moved, and why.
      priority: 1
    subresources:
      status: {}
      scale:
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
        labelSelectorPath: .status.selector
    schema:
      openAPIV3Schema:
        description: An LLM-agent service that is kept inside its objectives at the least cost.
        type: object
        required:
        - spec
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
            properties:
              name:
                type: string
                maxLength: 253
          spec:
            description: What the user wants of one agent service.
            type: object
            x-kubernetes-validations:
            - message: 'exactly one of template and scaleTargetRef must be set: template to have the operator run the pods,
                scaleTargetRef to adopt an existing Deployment'
              rule: has(self.template) != has(self.scaleTargetRef)
            - message: 'template and scaleTargetRef cannot be exchanged: delete this object and create a new one'
              rule: has(self.template) == has(oldSelf.template)
            - fieldPath: .scaleTargetRef
              message: 'scaleTargetRef cannot be changed: delete this object and create one for the other Deployment'
              rule: '!has(self.scaleTargetRef) || !has(oldSelf.scaleTargetRef) || self.scaleTargetRef == oldSelf.scaleTargetRef'
            - fieldPath: .container
              message: 'container must be the name of one of template.spec.containers: correct it or leave it out'
              rule: '!has(self.container) || !has(self.template) || self.template.spec.containers.exists(c, c.name == self.container)'
            - fieldPath: .delivery.mode
              message: 'delivery.mode Restart needs template: an adopted Deployment is never restarted; use Hot'
              rule: '!has(self.delivery) || !has(self.delivery.mode) || self.delivery.mode != ''Restart'' || has(self.template)'
            - fieldPath: .delivery.mode
              message: 'delivery.mode Restart needs statefulness none: a restart drops what pods keep in memory; use Hot'
              rule: '!has(self.delivery) || !has(self.delivery.mode) || self.delivery.mode != ''Restart'' || !has(self.statefulness)
                || self.statefulness == ''none'''
            - fieldPath: .delivery.baseConfigMap
              message: 'delivery.baseConfigMap needs a framework that has a settings file of its own: name it in framework'
              rule: '!has(self.delivery) || !has(self.delivery.baseConfigMap) || (has(self.framework) && !(self.framework
                in [''generic'', ''opentelemetry'']))'
            - fieldPath: .gate.maxConcurrentCalls
              message: 'gate.maxConcurrentCalls needs delivery.mode Hot: it is divided anew whenever pods come or go, and
                each time would restart them all'
              rule: '!has(self.gate) || !has(self.gate.maxConcurrentCalls) || !has(self.delivery) || !has(self.delivery.mode)
                || self.delivery.mode != ''Restart'''
            - fieldPath: .signals.windowSeconds
              message: 'signals.windowSeconds must not be shorter than tuning.intervalSeconds: widen the window (60, 120,
                300, 600) or shorten the interval'
              rule: '!has(self.signals) || !has(self.signals.windowSeconds) || !has(self.tuning) || !has(self.tuning.intervalSeconds)
                || self.signals.windowSeconds >= self.tuning.intervalSeconds'
            properties:
              framework:
                enum:
                - generic
                - langgraph
                - opentelemetry
                - aiagentsharp
                - genericagents
                - agentflow
                - aiecs
                - agentgraph
                type: string
                description: 'What the agent is made of: it says the names of metrics, the defaults and the settings file.
                  Effective default: generic.'
              template:
                description: Pod template of a Deployment that the operator makes under this object's name. Or set scaleTargetRef.
                required:
                - spec
                type: object
                properties:
                  metadata:
                    description: Labels and annotations of the pods.
                    type: object
                    properties:
                      labels:
                        type: object
                        description: Labels of the pods. The operator adds its own selector label.
                        additionalProperties:
                          type: string
                      annotations:
                        type: object
                        description: Annotations of the pods.
                        additionalProperties:
                          type: string
                    x-kubernetes-preserve-unknown-fields: true
                  spec:
                    description: Spec of the pods.
                    required:
                    - containers
                    type: object
                    properties:
                      containers:
                        description: Containers of the pod, at least one.
                        maxItems: 32
                        minItems: 1
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                        items:
                          description: A container; all fields of a pod's container are allowed.
                          required:
                          - name
                          type: object
                          properties:
                            name:
                              description: Name of the container, a DNS label, once in the pod.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'a name must be a DNS label: use lower case letters, digits and ''-'', no ''-'' at
                                  an end'
                                rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-preserve-unknown-fields: true
              scaleTargetRef:
                description: Existing Deployment to adopt; its template is never touched. It cannot be changed later.
                required:
                - apiVersion
                - kind
                - name
                type: object
                properties:
                  apiVersion:
                    description: API version of the target.
                    type: string
                    enum:
                    - apps/v1
                  kind:
                    description: Kind of the target.
                    type: string
                    enum:
                    - Deployment
                  name:
                    description: Name of the target, in the namespace of this object; at most 46 characters, since its pods'
                      names are longer.
                    maxLength: 46
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'a name must be a DNS label: use lower case letters, digits and ''-'', no ''-'' at an end'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              container:
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'a name must be a DNS label: use lower case letters, digits and ''-'', no ''-'' at an end'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                description: 'Container of the agent: its limits and memory count, and it gets the settings. Effective default:
                  the one that mounts the settings (adopted Deployments), else that of the annotation `kubectl.kubernetes.io/default-container`,
                  else the first that is no known sidecar.'
              gate:
                description: 'A sidecar in front of the agent''s port that limits, queues and measures its runs, in any language
                  and with no change of the agent. The template of an adopted Deployment is never touched: `agentscaler gate
                  --patch` prints what it needs. Effective default: none, and the agent does so itself.'
                type: object
                x-kubernetes-validations:
                - fieldPath: .line
                  message: 'providers and line are two names for the same field: keep providers and remove line'
                  rule: '!has(self.providers) || !has(self.line)'
                - fieldPath: .maxConcurrentCalls
                  message: 'maxConcurrentCalls requires providers, because the gate can only limit calls that it proxies:
                    list the model providers in gate.providers'
                  rule: '!has(self.maxConcurrentCalls) || has(self.providers) || has(self.line)'
                properties:
                  port:
                    maximum: 65535
                    minimum: 1
                    type: integer
                    description: 'Port on which the agent listens. Effective default: the first TCP port that its container
                      declares.'
                  portVariable:
                    pattern: ^[A-Za-z_][A-Za-z0-9_]{0,63}$
                    type: string
                    description: 'Environment variable from which the agent reads its port, for example PORT. If set, the
                      gate listens on the agent''s port and moves the agent to another one, so clients and Services can keep
                      using the port number. Otherwise the gate takes over only the port''s name, and Services must use that
                      name as targetPort. Effective default: none.'
                  runs:
                    description: Selects the requests that count as runs. Other requests are forwarded at once and are not
                      counted.
                    type: object
                    properties:
                      methods:
                        maxItems: 16
                        minItems: 1
                        type: array
                        description: 'HTTP methods of a run, in upper case. Effective default: POST.'
                        items:
                          pattern: ^[A-Z]{1,16}$
                          type: string
                      paths:
                        maxItems: 32
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: each path must start with '/' or '*', for example /v1/runs or /v1/*
                          rule: self.all(path, path.startsWith('/') || path.startsWith('*'))
                        description: 'URL paths of a run, without the query string. `*` matches any characters. Effective
                          default: all paths.'
                        items:
                          maxLength: 256
                          minLength: 1
                          type: string
                  providers:
                    maxItems: 8
                    minItems: 1
                    type: array
                    description: 'Model providers whose calls go through the gate''s egress proxy. The proxy holds and retries
                      calls during a provider outage, and counts calls and tokens. Each entry is openai, anthropic, google,
                      or the name of an environment variable of the agent container that holds another provider''s base URL,
                      for example AZURE_OPENAI_ENDPOINT. If the container sets its own base URL, the proxy forwards to that
                      URL. Some frameworks behave differently when the base URL is not the provider''s own. LangChain stops
                      requesting token counts for streams. LangChain and OpenAI Agents omit the prompt cache key, which can
                      raise costs. Effective default: none.'
                    items:
                      pattern: ^(openai|anthropic|google|[A-Z][A-Z0-9_]{0,63})$
                      type: string
                  line:
                    maxItems: 8
                    minItems: 1
                    type: array
                    description: Original name of providers. It still works, but the two cannot be set together. Switching
                      from one name to the other does not restart pods.
                    items:
                      pattern: ^(openai|anthropic|google|[A-Z][A-Z0-9_]{0,63})$
                      type: string
                  maxConcurrentCalls:
                    maximum: 10000
                    minimum: 1
                    type: integer
                    description: 'Maximum concurrent calls to the model providers, across all pods. Set it to this service''s
                      share of the account''s limit. Further calls wait. Requires providers and delivery mode Hot. Effective
                      default: no limit.'
                  resources:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    description: 'Resource requests and limits of the gate container. Effective default: requests of 50m CPU
                      and 64Mi memory, and a memory limit of 128Mi.'
                  image:
                    maxLength: 512
                    minLength: 1
                    type: string
                    description: 'Image of the gate container. Upgrading the operator does not by itself update the gate or
                      restart pods. Effective default: the operator''s image at the time of the last change of the pod template.'
              replicas:
                default: 1
                description: 'Number of pods where tuning.replicas.mode is not Auto; with Auto a change restarts from that
                  size once. Where the mode is not Auto, the number that is written for it counts: one that stood here in
                  mode Auto, or that the API server filled in, moves nothing. 0 stops the service and its tuning until somebody
                  writes another number: no request waits for a pod, and no schedule brings one back.'
                maximum: 1000
                minimum: 0
                type: integer
              statefulness:
                enum:
                - none
                - inMemory
                type: string
                description: 'What a pod takes along when it goes. inMemory: replicas never shrink by themselves; a person
                  takes pods away, by a size, a bound or a schedule. Effective default: none.'
              objectives:
                description: What the service promises.
                type: object
                properties:
                  queueWait:
                    description: 'Time before a run starts: what capacity can change. Effective default: 0.99 within 5000
                      ms.'
                    required:
                    - quantile
                    - targetMilliseconds
                    type: object
                    properties:
                      quantile:
                        description: Share of runs for which the target holds, a decimal string between 0 and 1, such as "0.99".
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: 'quantile must lie between 0 and 1: write it as a string such as "0.99"'
                          rule: self.matches('^0?[.][0-9]{0,5}[1-9][0-9]{0,5}$')
                      targetMilliseconds:
                        description: Largest duration allowed at the quantile, in milliseconds.
                        maximum: 86400000
                        minimum: 1
                        type: integer
                  latency:
                    description: 'Time of a whole run, its wait included. Effective default: none.'
                    required:
                    - quantile
                    - targetMilliseconds
                    type: object
                    properties:
                      quantile:
                        description: Share of runs for which the target holds, a decimal string between 0 and 1, such as "0.99".
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: 'quantile must lie between 0 and 1: write it as a string such as "0.99"'
                          rule: self.matches('^0?[.][0-9]{0,5}[1-9][0-9]{0,5}$')
                      targetMilliseconds:
                        description: Largest duration allowed at the quantile, in milliseconds.
                        maximum: 86400000
                        minimum: 1
                        type: integer
                  errorRate:
                    description: 'Failed runs. Effective default: 1 percent.'
                    required:
                    - targetPercent
                    type: object
                    properties:
                      targetPercent:
                        description: 'Largest share of ended runs that may fail, in percent, above 0 and below 100: 1, or
                          "0.5".'
                        maxLength: 24
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'targetPercent must be above 0 and below 100: write it as 1 or as a string such as "0.5"'
                          rule: string(self).matches('^[0-9]{1,12}([.][0-9]{1,12})?$') && double(string(self)) > 0.0 && double(string(self))
                            < 100.0
                  memory:
                    description: 'Memory against its limit; without a limit it is off, and a condition says so. Effective
                      default: 80 percent.'
                    required:
                    - targetPercent
                    type: object
                    properties:
                      targetPercent:
                        description: Largest working set of any pod in percent of its memory limit, 10 to 95.
                        maxLength: 24
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'targetPercent must be above 9 and below 96: write it as 80 or as a string such as "82.5"'
                          rule: string(self).matches('^[0-9]{1,12}([.][0-9]{1,12})?$') && double(string(self)) > 9.0 && double(string(self))
                            < 96.0
              prometheus:
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'a name must be a DNS label: use lower case letters, digits and ''-'', no ''-'' at an end'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                description: 'Name of one of the Prometheus servers that the administrator configured. Effective default:
                  default.'
              signals:
                description: How the signals are measured.
                type: object
                properties:
                  windowSeconds:
                    enum:
                    - 60
                    - 120
                    - 300
                    - 600
                    type: integer
                    description: 'Window of quantiles and ratios, in seconds, not shorter than the interval. Effective default:
                      120.'
                  overrides:
                    maxProperties: 23
                    type: object
                    x-kubernetes-validations:
                    - message: 'overrides must name signals: one of latency, duration, queueWait, requests, failedRequests,
                        rejectedByBreaker, rejected, cacheHits, cacheMisses, cacheEvictions, cacheExpired, upstream429, upstream5xx,
                        upstreamTimeout, upstreamCalls, cpu, inFlight, queueDepth, workerLimit, cacheBytes, breakerState,
                        appliedGeneration, memory'
                      rule: self.all(name, name in ['latency', 'duration', 'queueWait', 'requests', 'failedRequests', 'rejectedByBreaker',
                        'rejected', 'cacheHits', 'cacheMisses', 'cacheEvictions', 'cacheExpired', 'upstream429', 'upstream5xx',
                        'upstreamTimeout', 'upstreamCalls', 'cpu', 'inFlight', 'queueDepth', 'workerLimit', 'cacheBytes',
                        'breakerState', 'appliedGeneration', 'memory'])
                    - message: 'kind must be Histogram for latency, duration, queueWait: name a metric of that kind'
                      rule: '[''latency'', ''duration'', ''queueWait''].all(name, !(name in self) || self[name].kind in [''Histogram''])'
                    - message: 'kind must be Counter or Histogram for requests, failedRequests, rejectedByBreaker, rejected,
                        cacheHits, cacheMisses, cacheEvictions, cacheExpired, upstream429, upstream5xx, upstreamTimeout, upstreamCalls,
                        cpu: name a metric of that kind'
                      rule: '[''requests'', ''failedRequests'', ''rejectedByBreaker'', ''rejected'', ''cacheHits'', ''cacheMisses'',
                        ''cacheEvictions'', ''cacheExpired'', ''upstream429'', ''upstream5xx'', ''upstreamTimeout'', ''upstreamCalls'',
                        ''cpu''].all(name, !(name in self) || self[name].kind in [''Counter'', ''Histogram''])'
                    - message: 'kind must be Gauge for inFlight, queueDepth, workerLimit, cacheBytes, breakerState, appliedGeneration,
                        memory: name a metric of that kind'
                      rule: '[''inFlight'', ''queueDepth'', ''workerLimit'', ''cacheBytes'', ''breakerState'', ''appliedGeneration'',
                        ''memory''].all(name, !(name in self) || self[name].kind in [''Gauge''])'
                    - message: 'failedRequests needs requests beside it: a share needs both counters from one source'
                      rule: '!(''failedRequests'' in self) || ''requests'' in self'
                    description: 'Metrics that replace those of the framework preset, by signal. Histograms: latency, duration,
                      queueWait. Counters: requests, failedRequests, rejectedByBreaker, rejected, cacheHits, cacheMisses,
                      cacheEvictions, cacheExpired, upstream429, upstream5xx, upstreamTimeout, upstreamCalls, cpu. Gauges:
                      inFlight, queueDepth, workerLimit, cacheBytes, breakerState, appliedGeneration, memory. latency is of
                      successful runs, duration of all (default: as latency).'
                    additionalProperties:
                      description: The metric that carries one signal.
                      required:
                      - metric
                      - kind
                      type: object
                      properties:
                        metric:
                          description: Name of the metric; of a histogram without `_bucket`, `_sum` or `_count`.
                          maxLength: 200
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'metric must be the bare name of a Prometheus metric: letters, digits, ''_'', '':'',
                              ''.'', ''/'' and ''-''; labels belong into matchers'
                            rule: self.matches('^[a-zA-Z_:][a-zA-Z0-9_:./-]*$')
                        kind:
                          description: How the metric is read. A histogram may be classic or native; where a Counter is wanted,
                            its count is read.
                          enum:
                          - Histogram
                          - Counter
                          - Gauge
                          type: string
                        matchers:
                          maxProperties: 10
                          type: object
                          x-kubernetes-validations:
                          - message: 'matchers must name Prometheus labels: letters, digits, ''_'', ''.'', ''/'' and ''-'',
                              not starting with ''__'''
                            rule: self.all(label, label.matches('^[a-zA-Z_][a-zA-Z0-9_./-]*$') && !label.startsWith('__'))
                          description: Label values that select the series; a value that starts with ~ is an anchored regular
                            expression.
                          additionalProperties:
                            maxLength: 256
                            type: string
                        scale:
                          maxLength: 24
                          maximum: 999999999999
                          minimum: 1
                          pattern: ^(0*[1-9][0-9]{0,11}([.][0-9]{1,12})?|0+[.][0-9]*[1-9][0-9]*)$
                          x-kubernetes-int-or-string: true
                          description: 'Factor to the signal''s unit (seconds, bytes, cores): "0.001" where the metric counts
                            milliseconds.'
              tuning:
                description: What the operator may change, and within which bounds.
                type: object
                properties:
                  intervalSeconds:
                    maximum: 300
                    minimum: 5
                    type: integer
                    description: 'Seconds between two decisions. Effective default: 15.'
                  replicas:
                    description: Number of pods.
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .min
                      message: 'min must not be above max: lower min or raise max'
                      rule: '!has(self.min) || !has(self.max) || self.min <= self.max'
                    properties:
                      mode:
                        enum:
                        - Auto
                        - Recommend
                        - 'Off'
                        - false
                        x-kubernetes-preserve-unknown-fields: true
                        description: 'Auto decides; Recommend only reports; with it and with Off what is written to spec.replicas
                          is law, and the size stays until then. Effective default: Auto.'
                      min:
                        maximum: 1000
                        minimum: 1
                        type: integer
                        description: 'Fewest pods that Auto may choose. Effective default: 1.'
                      max:
                        maximum: 1000
                        minimum: 1
                        type: integer
                        description: 'Most pods that Auto may choose. Effective default: 10, or min where that is higher.'
                      behavior:
                        description: 'Rate limits and stabilization with the HPA''s meaning. Absent: the operator''s own shaping.'
                        type: object
                        properties:
                          scaleUp:
                            description: Limits of adding pods.
                            type: object
                            properties:
                              stabilizationWindowSeconds:
                                maximum: 3600
                                minimum: 0
                                type: integer
                                description: 'Seconds of past recommendations of which the safest counts. Effective default:
                                  0 up, 300 down.'
                              selectPolicy:
                                enum:
                                - Max
                                - Min
                                - Disabled
                                type: string
                                description: 'Which policy counts when there are several; Disabled forbids the direction.
                                  Effective default: Max.'
                              policies:
                                maxItems: 10
                                minItems: 1
                                type: array
                                description: 'Rate limits. Effective default: up 100 percent or 4 pods in 15 s, down 100 percent
                                  in 15 s.'
                                items:
                                  description: One rate limit, as in autoscaling/v2.
                                  required:
                                  - type
                                  - value
                                  - periodSeconds
                                  type: object
                                  properties:
                                    type:
                                      description: Unit of value.
                                      enum:
                                      - Pods
                                      - Percent
                                      type: string
                                    value:
                                      description: Largest change within the period, in pods or percent.
                                      maximum: 10000
                                      minimum: 1
                                      type: integer
                                    periodSeconds:
                                      description: Length of the period, in seconds.
                                      maximum: 1800
                                      minimum: 1
                                      type: integer
                              tolerance:
                                maxLength: 24
                                x-kubernetes-int-or-string: true
                                x-kubernetes-validations:
                                - message: 'tolerance must be a ratio: write it as a string such as "0.05" or "50m"'
                                  rule: string(self).matches('^[0-9]{1,6}([.][0-9]{1,6})?m?$')
                                description: 'Relative change that is ignored, such as "0.05". Effective default: 0.1.'
                          scaleDown:
                            description: Limits of removing pods.
                            type: object
                            properties:
                              stabilizationWindowSeconds:
                                maximum: 3600
                                minimum: 0
                                type: integer
                                description: 'Seconds of past recommendations of which the safest counts. Effective default:
                                  0 up, 300 down.'
                              selectPolicy:
                                enum:
                                - Max
                                - Min
                                - Disabled
                                type: string
                                description: 'Which policy counts when there are several; Disabled forbids the direction.
                                  Effective default: Max.'
                              policies:
                                maxItems: 10
                                minItems: 1
                                type: array
                                description: 'Rate limits. Effective default: up 100 percent or 4 pods in 15 s, down 100 percent
                                  in 15 s.'
                                items:
                                  description: One rate limit, as in autoscaling/v2.
                                  required:
                                  - type
                                  - value
                                  - periodSeconds
                                  type: object
                                  properties:
                                    type:
                                      description: Unit of value.
                                      enum:
                                      - Pods
                                      - Percent
                                      type: string
                                    value:
                                      description: Largest change within the period, in pods or percent.
                                      maximum: 10000
                                      minimum: 1
                                      type: integer
                                    periodSeconds:
                                      description: Length of the period, in seconds.
                                      maximum: 1800
                                      minimum: 1
                                      type: integer
                              tolerance:
                                maxLength: 24
                                x-kubernetes-int-or-string: true
                                x-kubernetes-validations:
                                - message: 'tolerance must be a ratio: write it as a string such as "0.05" or "50m"'
                                  rule: string(self).matches('^[0-9]{1,6}([.][0-9]{1,6})?m?$')
                                description: 'Relative change that is ignored, such as "0.05". Effective default: 0.1.'
                      schedules:
                        maxItems: 16
                        type: array
                        description: Other bounds at certain times, with mode Auto. Of several that hold, the highest min
                          and the lowest max count; where these cross, min wins. Both are reached at once.
                        items:
                          description: Other bounds of replicas, at times that come back.
                          required:
                          - start
                          - end
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .min
                            message: 'min must not be above max: lower min or raise max'
                            rule: '!has(self.min) || !has(self.max) || self.min <= self.max'
                          - message: 'a schedule needs min or max: say which bound it sets'
                            rule: has(self.min) || has(self.max)
                          - fieldPath: .start
                            message: 'start must differ from end and come before "24:00": write a whole day as start "00:00",
                              end "24:00"'
                            rule: self.start != self.end && self.start != '24:00'
                          properties:
                            name:
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'a name must be a DNS label: use lower case letters, digits and ''-'', no ''-'' at
                                  an end'
                                rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                              description: 'What conditions and decisions call it. Effective default: its place in the list,
                                such as schedule-0.'
                            days:
                              maxItems: 7
                              minItems: 1
                              type: array
                              description: 'Days on which it begins. Effective default: all.'
                              items:
                                enum:
                                - Mon
                                - Tue
                                - Wed
                                - Thu
                                - Fri
                                - Sat
                                - Sun
                                type: string
                            start:
                              description: First minute, such as "08:30". One that a change of the clock skips counts as long
                                after midnight as on other days; of one that comes twice the first counts.
                              maxLength: 5
                              type: string
                              x-kubernetes-validations:
                              - message: 'a time of day is written with hours and minutes: "08:30", and "24:00" for the end
                                  of the day'
                                rule: self.matches('^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$')
                            end:
                              description: First minute after it; if not later than start, that of the next day.
                              maxLength: 5
                              type: string
                              x-kubernetes-validations:
                              - message: 'a time of day is written with hours and minutes: "08:30", and "24:00" for the end
                                  of the day'
                                rule: self.matches('^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$')
                            timeZone:
                              maxLength: 64
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'timeZone must be a name of the time zone database: write it as Europe/Berlin or
                                  UTC'
                                rule: self.matches('^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$')
                              description: 'Zone of start and end, a name such as Europe/Berlin. Effective default: UTC.'
                            min:
                              maximum: 1000
                              minimum: 0
                              type: integer
                              description: 'Fewest pods while it lasts. 0: none where there was no run for ten minutes; nothing
                                but externalDemand, a person or the end of the schedule brings them back, since no request
                                waits for a pod. Effective default: that of replicas, or max where that is lower.'
                            max:
                              maximum: 1000
                              minimum: 0
                              type: integer
                              description: 'Most pods while it lasts; 0 stops the service. Effective default: that of replicas,
                                or min where that is higher.'
                      fallback:
                        description: 'Size while demand is not known, as of KEDA. Absent: the size is held.'
                        required:
                        - failureThreshold
                        - replicas
                        type: object
                        properties:
                          failureThreshold:
                            description: 'So many observations in a row do not tell the demand: there are no metrics, or they
                              are not to be trusted. They come at the pace of intervalSeconds.'
                            maximum: 1000
                            minimum: 1
                            type: integer
                          replicas:
                            description: Fewest pods from then on until demand is known, within the bounds; never fewer than
                              there are.
                            maximum: 1000
                            minimum: 1
                            type: integer
                      externalDemand:
                        description: Demand beside that of the agent's own signals. The larger need counts; while it is not
                          known no pod goes.
                        required:
                        - template
                        - targetPerReplica
                        type: object
                        properties:
                          template:
                            description: Name of one of the demand templates that the administrator configured for the Prometheus
                              server.
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 'a name must be a DNS label: use lower case letters, digits and ''-'', no ''-'' at
                                an end'
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          parameters:
                            maxProperties: 8
                            type: object
                            x-kubernetes-validations:
                            - message: parameters must have names of letters, digits and '_', not starting with a digit
                              rule: self.all(name, name.matches('^[a-zA-Z_][a-zA-Z0-9_]*$'))
                            - message: 'parameters namespace and name are the object''s own: leave them out'
                              rule: '!(''namespace'' in self) && !(''name'' in self)'
                            description: What the template leaves open, such as the name of a queue. Each value is taken literally.
                            additionalProperties:
                              maxLength: 256
                              type: string
                          targetPerReplica:
                            description: 'What one pod is there for, in the unit of the template: 20 messages, or "0.5".'
                            maxLength: 24
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'targetPerReplica must be above 0: write it as 20 or as a string such as "0.5"'
                              rule: string(self).matches('^[0-9]{1,12}([.][0-9]{1,12})?$') && double(string(self)) > 0.0 &&
                                double(string(self)) < 1000000000000.0
                  workers:
                    description: Concurrent runs in one pod.
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .min
                      message: 'min must not be above max: lower min or raise max'
                      rule: '!has(self.min) || !has(self.max) || self.min <= self.max'
                    - fieldPath: .initial
                      message: 'initial must not be below min: raise initial or lower min'
                      rule: '!has(self.min) || !has(self.initial) || self.min <= self.initial'
                    - fieldPath: .initial
                      message: 'initial must not be above max: lower initial or raise max'
                      rule: '!has(self.initial) || !has(self.max) || self.initial <= self.max'
                    properties:
                      mode:
                        enum:
                        - Auto
                        - Recommend
                        - 'Off'
                        - false
                        x-kubernetes-preserve-unknown-fields: true
                        description: 'Auto decides; Recommend reports; with it and with Off initial is delivered, or what
                          is in force stays. Effective default: Auto.'
                      min:
                        maximum: 10000
                        minimum: 1
                        type: integer
                        description: 'Fewest concurrent runs. Effective default: 1.'
                      max:
                        maximum: 10000
                        minimum: 1
                        type: integer
                        description: 'Most concurrent runs; memory may allow fewer. Effective default: 64, or what min and
                          initial need.'
                      initial:
                        maximum: 10000
                        minimum: 1
                        type: integer
                        description: 'Where to start. Effective default: the limit that the agent reports.'
                  cache:
                    description: Size and lifetime of the cache of one pod.
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .min
                      message: 'min must not be above max: lower min or raise max'
                      rule: '!has(self.min) || !has(self.max) || quantity(string(self.min)).compareTo(quantity(string(self.max)))
                        <= 0'
                    - fieldPath: .initial
                      message: 'initial must not be below min: raise initial or lower min'
                      rule: '!has(self.min) || !has(self.initial) || quantity(string(self.min)).compareTo(quantity(string(self.initial)))
                        <= 0'
                    - fieldPath: .initial
                      message: 'initial must not be above max: lower initial or raise max'
                      rule: '!has(self.initial) || !has(self.max) || quantity(string(self.initial)).compareTo(quantity(string(self.max)))
                        <= 0'
                    properties:
                      mode:
                        enum:
                        - Auto
                        - Recommend
                        - 'Off'
                        - false
                        x-kubernetes-preserve-unknown-fields: true
                        description: 'Auto decides; Recommend reports; with it and with Off initial is delivered, or what
                          is in force stays. Effective default: Auto.'
                      min:
                        maxLength: 24
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'a size is at most 1Ti: write it as 256Mi, 1G or plain bytes'
                          rule: string(self).matches('^[0-9]{1,15}([.][0-9]{1,6})?(k|M|G|T|Ki|Mi|Gi|Ti)?$') && quantity(string(self)).compareTo(quantity('1Ti'))
                            <= 0
                        description: 'Smallest cache, a quantity such as 64Mi. Effective default: 64Mi.'
                      max:
                        maxLength: 24
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'a size is at most 1Ti: write it as 256Mi, 1G or plain bytes'
                          rule: string(self).matches('^[0-9]{1,15}([.][0-9]{1,6})?(k|M|G|T|Ki|Mi|Gi|Ti)?$') && quantity(string(self)).compareTo(quantity('1Ti'))
                            <= 0
                        description: 'Largest cache, a quantity such as 1Gi. Effective default: 1Gi.'
                      initial:
                        maxLength: 24
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'a size is at most 1Ti: write it as 256Mi, 1G or plain bytes'
                          rule: string(self).matches('^[0-9]{1,15}([.][0-9]{1,6})?(k|M|G|T|Ki|Mi|Gi|Ti)?$') && quantity(string(self)).compareTo(quantity('1Ti'))
                            <= 0
                        description: 'Where to start, a quantity. Effective default: with mode Auto the geometric middle of
                          the bounds.'
                      ttlSeconds:
                        description: Lifetime of entries.
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .min
                          message: 'min must not be above max: lower min or raise max'
                          rule: '!has(self.min) || !has(self.max) || self.min <= self.max'
                        - fieldPath: .initial
                          message: 'initial must not be below min: raise initial or lower min'
                          rule: '!has(self.min) || !has(self.initial) || self.min <= self.initial'
                        - fieldPath: .initial
                          message: 'initial must not be above max: lower initial or raise max'
                          rule: '!has(self.initial) || !has(self.max) || self.initial <= self.max'
                        properties:
                          min:
                            maximum: 604800
                            minimum: 1
                            type: integer
                            description: 'Shortest lifetime, in seconds. Effective default: 60.'
                          max:
                            maximum: 604800
                            minimum: 1
                            type: integer
                            description: 'Longest lifetime, in seconds. Effective default: 3600.'
                          initial:
                            maximum: 604800
                            minimum: 1
                            type: integer
                            description: 'Where to start, in seconds. Effective default: with mode Auto the geometric middle
                              of the bounds.'
                  circuitBreaker:
                    description: Circuit breaker of one pod.
                    type: object
                    properties:
                      mode:
                        enum:
                        - Auto
                        - Recommend
                        - 'Off'
                        - false
                        x-kubernetes-preserve-unknown-fields: true
                        description: 'Auto decides; Recommend reports; with it and with Off initial is delivered, or what
                          is in force stays. Effective default: Auto.'
                      failureRateThresholdPercent:
                        description: Failure rate at which the breaker opens.
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .min
                          message: 'min must not be above max: lower min or raise max'
                          rule: '!has(self.min) || !has(self.max) || self.min <= self.max'
                        - fieldPath: .initial
                          message: 'initial must not be below min: raise initial or lower min'
                          rule: '!has(self.min) || !has(self.initial) || self.min <= self.initial'
                        - fieldPath: .initial
                          message: 'initial must not be above max: lower initial or raise max'
                          rule: '!has(self.initial) || !has(self.max) || self.initial <= self.max'
                        properties:
                          min:
                            maximum: 100
                            minimum: 1
                            type: integer
                            description: 'Lowest threshold, in percent. Effective default: 20.'
                          max:
                            maximum: 100
                            minimum: 1
                            type: integer
                            description: 'Highest threshold, in percent. Effective default: 80.'
                          initial:
                            maximum: 100
                            minimum: 1
                            type: integer
                            description: 'Where to start, in percent. Effective default: with mode Auto 50, or the nearest
                              bound.'
                      waitDurationInOpenStateSeconds:
                        description: How long an open breaker refuses before it tries again.
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .min
                          message: 'min must not be above max: lower min or raise max'
                          rule: '!has(self.min) || !has(self.max) || self.min <= self.max'
                        - fieldPath: .initial
                          message: 'initial must not be below min: raise initial or lower min'
                          rule: '!has(self.min) || !has(self.initial) || self.min <= self.initial'
                        - fieldPath: .initial
                          message: 'initial must not be above max: lower initial or raise max'
                          rule: '!has(self.initial) || !has(self.max) || self.initial <= self.max'
                        properties:
                          min:
                            maximum: 3600
                            minimum: 1
                            type: integer
                            description: 'Shortest wait, in seconds. Effective default: 5.'
                          max:
                            maximum: 3600
                            minimum: 1
                            type: integer
                            description: 'Longest wait, in seconds. Effective default: 300.'
                          initial:
                            maximum: 3600
                            minimum: 1
                            type: integer
                            description: 'Where to start, in seconds. Effective default: with mode Auto 30, or the nearest
                              bound.'
              delivery:
                description: How changed settings reach the pods.
                type: object
                properties:
                  mode:
                    enum:
                    - Hot
                    - Restart
                    type: string
                    description: 'Hot changes files of running pods; Restart rolls the Deployment, which needs template. Effective
                      default: Hot.'
                  minRestartIntervalSeconds:
                    maximum: 604800
                    minimum: 60
                    type: integer
                    description: 'Shortest time between two restarts, in seconds. Effective default: 3600.'
                  baseConfigMap:
                    description: 'Settings file to start from: the framework''s file is this one, with what was decided in
                      it. Effective default: an empty file.'
                    required:
                    - name
                    type: object
                    properties:
                      name:
                        description: Name of a ConfigMap in the namespace of this object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      key:
                        maxLength: 253
                        minLength: 1
                        type: string
                        description: 'Key of the file in it. Effective default: the name of the framework''s settings file.'
              paused:
                type: boolean
                description: 'True: no knob is moved. Effective default: false.'
              pausedScaleIn:
                type: boolean
                description: 'True: capacity is not lowered: not replicas, not workers, not the cache. Danger to memory is
                  excepted. Effective default: false.'
              pausedScaleOut:
                type: boolean
                description: 'True: capacity is not raised: not replicas, not workers. Effective default: false.'
          status:
            description: Observed state of the service and the operator's recent decisions.
            type: object
            properties:
              observedGeneration:
                type: integer
                description: The metadata.generation that this status describes.
              conditions:
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
                description: Current conditions. Ready summarizes the service's health, and Stalled is True when user action
                  is needed.
                items:
                  description: A standard Kubernetes condition.
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                  properties:
                    type:
                      description: Type of the condition, for example Ready.
                      maxLength: 316
                      minLength: 1
                      type: string
                    status:
                      description: 'Status of the condition: True, False or Unknown.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    reason:
                      description: Machine-readable cause of the status, in CamelCase.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    message:
                      description: Human-readable cause of the status, with the fix if one is needed.
                      maxLength: 32768
                      type: string
                    lastTransitionTime:
                      description: Time at which the status last changed.
                      format: date-time
                      maxLength: 32
                      type: string
                    observedGeneration:
                      type: integer
                      description: The metadata.generation for which the condition was set.
              replicas:
                type: integer
                description: Number of pods of the target Deployment. Used by the scale subresource.
              readyReplicas:
                type: integer
                description: Number of ready pods of the target Deployment.
              selector:
                maxLength: 1024
                type: string
                description: Label selector of the pods. Used by the scale subresource.
              gate:
                description: State of the gate sidecar. Omitted if there is no gate.
                type: object
                properties:
                  image:
                    maxLength: 512
                    type: string
                    description: Gate image of new pods. By default it is updated to the operator's image with the next change
                      of the pod template. For an adopted Deployment without a gate, it is the image that `agentscaler gate
                      --patch` would add.
              settings:
                description: Settings that are applied or being delivered to the pods.
                type: object
                properties:
                  generation:
                    type: integer
                    description: Version number of the settings file. Pods report it once they have applied the file.
                  replicas:
                    type: integer
                    description: Desired number of pods.
                  workers:
                    type: integer
                    description: 'Concurrency limit per pod: the maximum number of runs that one pod executes at a time.'
                  cache:
                    description: Cache settings of each pod.
                    type: object
                    properties:
                      size:
                        maxLength: 24
                        type: string
                        description: Maximum cache size, as a quantity such as 256Mi.
                      ttlSeconds:
                        type: integer
                        description: Age in seconds at which an entry is no longer used.
                  circuitBreaker:
                    description: Circuit breaker settings of each pod.
                    type: object
                    properties:
                      failureRateThresholdPercent:
                        type: integer
                        description: The breaker opens when at least this share of the calls in the window failed.
                      waitDurationInOpenStateSeconds:
                        type: integer
                        description: How long an open breaker refuses before it tries again.
                      slidingWindowSeconds:
                        type: integer
                        description: Age up to which finished calls count, the latest 30 at most.
                      minimumNumberOfCalls:
                        type: integer
                        description: Fewer calls than this in the window never open the breaker; of more than 30, 30 count.
                      permittedCallsInHalfOpenState:
                        type: integer
                        description: Trial calls after the wait. Their failure rate, against the same threshold, closes the
                          breaker or opens it again.
                  maxConcurrentCalls:
                    type: integer
                    description: 'Maximum concurrent calls to model providers per pod: its share of spec.gate.maxConcurrentCalls.'
              recommended:
                description: Settings that the operator would apply in mode Auto. Omitted if they equal the current settings.
                type: object
                properties:
                  generation:
                    type: integer
                    description: Version number of the settings file. Pods report it once they have applied the file.
                  replicas:
                    type: integer
                    description: Desired number of pods.
                  workers:
                    type: integer
                    description: 'Concurrency limit per pod: the maximum number of runs that one pod executes at a time.'
                  cache:
                    description: Cache settings of each pod.
                    type: object
                    properties:
                      size:
                        maxLength: 24
                        type: string
                        description: Maximum cache size, as a quantity such as 256Mi.
                      ttlSeconds:
                        type: integer
                        description: Age in seconds at which an entry is no longer used.
                  circuitBreaker:
                    description: Circuit breaker settings of each pod.
                    type: object
                    properties:
                      failureRateThresholdPercent:
                        type: integer
                        description: The breaker opens when at least this share of the calls in the window failed.
                      waitDurationInOpenStateSeconds:
                        type: integer
                        description: How long an open breaker refuses before it tries again.
                      slidingWindowSeconds:
                        type: integer
                        description: Age up to which finished calls count, the latest 30 at most.
                      minimumNumberOfCalls:
                        type: integer
                        description: Fewer calls than this in the window never open the breaker; of more than 30, 30 count.
                      permittedCallsInHalfOpenState:
                        type: integer
                        description: Trial calls after the wait. Their failure rate, against the same threshold, closes the
                          breaker or opens it again.
                  maxConcurrentCalls:
                    type: integer
                    description: 'Maximum concurrent calls to model providers per pod: its share of spec.gate.maxConcurrentCalls.'
              effective:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                description: 'The effective configuration: the spec with all defaults filled in.'
              appliedGeneration:
                type: integer
                description: Lowest settings generation that any pod reports. It equals settings.generation once all pods
                  have applied the settings.
              signals:
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                description: Signals (metrics read from Prometheus) at the time of the last status update. A changed value
                  alone does not trigger an update; `agentscaler explain` shows current values.
                items:
                  description: A signal (a metric read from Prometheus) at the time of the last status update.
                  required:
                  - name
                  - health
                  type: object
                  properties:
                    name:
                      description: Name of the signal.
                      maxLength: 64
                      type: string
                    value:
                      maxLength: 32
                      type: string
                      description: Rounded value in base units, such as seconds or bytes. Omitted if unknown.
                    health:
                      description: 'Quality of the value. Fresh: up to date. Idle: no traffic to measure. Stale: the samples
                        are too old. Empty: no series. Invalid: an impossible value. Partial: some pods are missing. Error:
                        the query failed.'
                      enum:
                      - Fresh
                      - Idle
                      - Stale
                      - Empty
                      - Invalid
                      - Partial
                      - Error
                      type: string
                    observedAt:
                      format: date-time
                      maxLength: 32
                      type: string
                      description: Time of the newest sample.
                    derived:
                      type: boolean
                      description: True if the value is estimated from completed runs because the agent exports no gauge for
                        it. Such a value lags behind the load, so the operator scales out and in later.
              diagnosis:
                maxLength: 64
                type: string
                description: One-word assessment of the service's capacity or bottleneck, for example Steady, ReplicaBound
                  or MemoryBound.
              lastDecision:
                description: The most recent decision that changed a setting or a recommendation.
                required:
                - at
                - reason
                - summary
                type: object
                properties:
                  at:
                    description: Time of the decision.
                    format: date-time
                    maxLength: 32
                    type: string
                  reason:
                    description: Machine-readable main reason for the decision.
                    maxLength: 64
                    type: string
                  summary:
                    description: What changed, and why.
                    maxLength: 1024
                    type: string
              records:
                maxItems: 10
                type: array
                description: Up to 10 recent decisions that changed a setting, newest first.
                items:
                  description: A past decision that changed a setting.
                  required:
                  - at
                  - reason
                  - summary
                  type: object
                  properties:
                    at:
                      description: Time of the decision.
                      format: date-time
                      maxLength: 32
                      type: string
                    reason:
                      description: Machine-readable main reason for the decision.
                      maxLength: 64
                      type: string
                    summary:
                      description: What changed, and why.
                      maxLength: 1024
                      type: string
                    from:
                      description: Previous values of the settings that changed.
                      type: object
                      properties:
                        generation:
                          type: integer
                          description: Version number of the settings file. Pods report it once they have applied the file.
                        replicas:
                          type: integer
                          description: Desired number of pods.
                        workers:
                          type: integer
                          description: 'Concurrency limit per pod: the maximum number of runs that one pod executes at a time.'
                        cache:
                          description: Cache settings of each pod.
                          type: object
                          properties:
                            size:
                              maxLength: 24
                              type: string
                              description: Maximum cache size, as a quantity such as 256Mi.
                            ttlSeconds:
                              type: integer
                              description: Age in seconds at which an entry is no longer used.
                        circuitBreaker:
                          description: Circuit breaker settings of each pod.
                          type: object
                          properties:
                            failureRateThresholdPercent:
                              type: integer
                              description: The breaker opens when at least this share of the calls in the window failed.
                            waitDurationInOpenStateSeconds:
                              type: integer
                              description: How long an open breaker refuses before it tries again.
                            slidingWindowSeconds:
                              type: integer
                              description: Age up to which finished calls count, the latest 30 at most.
                            minimumNumberOfCalls:
                              type: integer
                              description: Fewer calls than this in the window never open the breaker; of more than 30, 30
                                count.
                            permittedCallsInHalfOpenState:
                              type: integer
                              description: Trial calls after the wait. Their failure rate, against the same threshold, closes
                                the breaker or opens it again.
                        maxConcurrentCalls:
                          type: integer
                          description: 'Maximum concurrent calls to model providers per pod: its share of spec.gate.maxConcurrentCalls.'
                    to:
                      description: New values of the settings that changed.
                      type: object
                      properties:
                        generation:
                          type: integer
                          description: Version number of the settings file. Pods report it once they have applied the file.
                        replicas:
                          type: integer
                          description: Desired number of pods.
                        workers:
                          type: integer
                          description: 'Concurrency limit per pod: the maximum number of runs that one pod executes at a time.'
                        cache:
                          description: Cache settings of each pod.
                          type: object
                          properties:
                            size:
                              maxLength: 24
                              type: string
                              description: Maximum cache size, as a quantity such as 256Mi.
                            ttlSeconds:
                              type: integer
                              description: Age in seconds at which an entry is no longer used.
                        circuitBreaker:
                          description: Circuit breaker settings of each pod.
                          type: object
                          properties:
                            failureRateThresholdPercent:
                              type: integer
                              description: The breaker opens when at least this share of the calls in the window failed.
                            waitDurationInOpenStateSeconds:
                              type: integer
                              description: How long an open breaker refuses before it tries again.
                            slidingWindowSeconds:
                              type: integer
                              description: Age up to which finished calls count, the latest 30 at most.
                            minimumNumberOfCalls:
                              type: integer
                              description: Fewer calls than this in the window never open the breaker; of more than 30, 30
                                count.
                            permittedCallsInHalfOpenState:
                              type: integer
                              description: Trial calls after the wait. Their failure rate, against the same threshold, closes
                                the breaker or opens it again.
                        maxConcurrentCalls:
                          type: integer
                          description: 'Maximum concurrent calls to model providers per pod: its share of spec.gate.maxConcurrentCalls.'
              memory:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                description: Internal controller state that must survive operator restarts. Its format may change; `agentscaler
                  explain` shows the learned values.
              lastRestartTime:
                format: date-time
                maxLength: 32
                type: string
                description: Time of the last rolling restart that delivered settings (delivery mode Restart).
        x-kubernetes-validations:
        - rule: self.metadata.name.size() <= 46
          message: 'metadata.name must have at most 46 characters, since names of pods are longer: shorten it'
          fieldPath: .metadata.name
        - rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
          message: 'metadata.name must be a DNS label: use lower case letters, digits and ''-'', and no dots'
          fieldPath: .metadata.name
