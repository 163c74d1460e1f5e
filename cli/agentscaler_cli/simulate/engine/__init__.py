"""The discrete-event simulation of a service: pods, queues, memory and scrapes."""
