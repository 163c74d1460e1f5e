"""The standby: a small gate without an agent, which receives the requests of a service that has been scaled to zero.

Such a service *sleeps*. Its Kubernetes Service would have no endpoint, so clients would get connection errors. The
operator therefore starts a standby in a pod of its own, which the same Service selects. When a request arrives, the
standby keeps it waiting and reports it to the operator. The operator starts a pod of the agent, which is the *wake*,
and the standby forwards the request to that pod.

Start with `proxy.py`, which handles each request. `parking.py` has the parked requests. `pods.py` chooses the pod for a
request, among those that `discovery.py` finds. `admin.py` answers the operator, and `serve.py` runs the process.
"""
