"""Small objects of the namespace `shop`, as the API server returns them."""


def container(name, **ports):
    return {"name": name, "ports": [{"name": each, "containerPort": number} for each, number in ports.items()]}


def workload(name, *containers, metadata=None, **spec):
    pod = {"containers": list(containers or [container("app", http=8000)])}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": "shop", **(metadata or {})},
        "spec": {"replicas": 3, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}, **spec},
    }


def service(name, *targets, **spec):
    ports = [{"name": str(each), "port": 80 + index, "targetPort": each} for index, each in enumerate(targets)]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": "shop"},
        "spec": {"selector": {"app": name}, "ports": ports, **spec},
    }


def ingress(name, port):
    backend = {"service": {"name": name, "port": {"name": port}}}
    return {"kind": "Ingress", "metadata": {"name": name, "namespace": "shop"}, "spec": {"defaultBackend": backend}}


def agent_deployment(name, mode, **spec):
    spec |= {"scaleTargetRef": {"name": name}, "tuning": {"replicas": {"mode": mode}}}
    return {"kind": "AgentDeployment", "metadata": {"name": name, "namespace": "shop"}, "spec": spec}
