# A kind node for hosts without a container registry. Context: files/ = images/base/files of the sigs.k8s.io/kind module,
# bin/ = kubelet, kubeadm and kubectl.
FROM debian:bookworm-slim
RUN apt-get update -qq \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
      systemd systemd-sysv dbus conntrack iptables nftables iproute2 ethtool util-linux mount kmod libseccomp2 pigz bash jq \
      procps curl e2fsprogs socat containerd runc containernetworking-plugins >/dev/null \
 && find /lib/systemd/system/sysinit.target.wants/ -name systemd-tmpfiles-setup.service -delete \
 && rm -f /lib/systemd/system/multi-user.target.wants/* /etc/systemd/system/*.wants/* \
      /lib/systemd/system/local-fs.target.wants/* /lib/systemd/system/sockets.target.wants/*udev* \
      /lib/systemd/system/sockets.target.wants/*initctl* /lib/systemd/system/basic.target.wants/* \
 && echo "ReadKMsg=no" >> /etc/systemd/journald.conf \
 && mkdir -p /opt/cni/bin /etc/kubernetes/manifests /kind/manifests \
 && cp /usr/lib/cni/* /opt/cni/bin/ \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
COPY files/ /
COPY bin/ /usr/bin/
ARG KUBERNETES_VERSION
ARG PAUSE_IMAGE
# cgroupfs instead of the systemd driver: with cgroup v1 the deletion of a busy cluster hung with systemd's.
# restrict_oom_score_adj: without CAP_SYS_RESOURCE no sandbox starts otherwise. /kind/version is what kind reads.
RUN ln -sf /usr/bin/containerd /usr/local/bin/containerd \
 && chmod +x /usr/local/bin/* /kind/bin/* \
 && rm -f /lib/systemd/system/containerd.service \
 && sed -i -e 's/SystemdCgroup = true/SystemdCgroup = false/' \
      -e 's/restrict_oom_score_adj = false/restrict_oom_score_adj = true/' \
      -e "s#sandbox_image = .*#sandbox_image = \"$PAUSE_IMAGE\"#" /etc/containerd/config.toml \
 && ctr oci spec \
      | jq '.hooks.createContainer += [{"path": "/kind/bin/mount-product-files.sh"}] | del(.process.rlimits)' \
      > /etc/containerd/cri-base.json \
 && systemctl enable kubelet.service containerd.service undo-mount-hacks.service \
 && systemctl mask systemd-binfmt.service \
 && echo "$KUBERNETES_VERSION" > /kind/version
COPY 10-bridge.conflist /etc/cni/net.d/
ENV container=docker
STOPSIGNAL SIGRTMIN+3
ENTRYPOINT ["/usr/local/bin/entrypoint", "/sbin/init"]
