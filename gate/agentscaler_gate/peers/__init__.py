"""One queue across the gates of a service, and the routing of sessions to their pods.

Invariant: a request is sent to at most one agent. It crosses at most one hop between gates, and only before any agent
has seen it. A request that belongs to a session goes to the pod that owns the session for as long as that pod responds.

Gates share no state. A gate with a queue asks peers for a worker (`offers`), and a peer that has one reserves it
(`reservations`). Only then is the run taken out of the queue and sent (`link`). It returns to the queue only if no
connection could be opened. Each gate records the sessions of its own pod (`sessions`), and asks its peers about the
others (`locator`). `affinity` adds the state that no session names, and `journal` keeps both across a restart.
`members` and `discovery` track who the peers are, and `health` whether their runs succeed. `group` combines these parts
for the proxy.
"""
