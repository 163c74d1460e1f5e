# One node: the pod network baked into the made node image is a bridge of its own. cgroup v1 needs both kubelet settings.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking: {disableDefaultCNI: true, podSubnet: 10.244.0.0/16, apiServerAddress: 127.0.0.1}
nodes: [{role: control-plane}]
kubeadmConfigPatches:
- |
  kind: KubeletConfiguration
  apiVersion: kubelet.config.k8s.io/v1beta1
  failCgroupV1: false
  cgroupDriver: cgroupfs
