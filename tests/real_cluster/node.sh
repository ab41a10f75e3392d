#!/usr/bin/env bash
# Process 1 of a node: runs etcd, the control plane, containerd, the kubelet, kube-proxy and CoreDNS, and prints "ready".
#   node.sh BIN DIR NUMBER NAME FAMILY CGROUP_HIERARCHY…
# node.py starts it in new namespaces. Anywhere else, its mounts would hide those of the machine.
set -euo pipefail
[[ $$ == 1 ]] || { echo "start a node with \`cargo xtask cluster up\`" >&2; exit 1; }
bin=$1 dir=$2 n=$3 name=$4 family=$5 hierarchies=("${@:6}"); ip=10.$n.0.1
# With the family 6, pods and Services have only IPv6. The tests still reach the API server at $ip.
inner=$ip pods=10.$n.1.0/24 services=10.$n.2.0/24 api=10.$n.2.1
if [[ $family == 6 ]]; then inner=fd00:$n::1 pods=fd00:$n:1::/64 services=fd00:$n:2::/112 api=fd00:$n:2::1; fi

hostname "$name"; mkdir -p "$dir"/{certs,cni,kubelet,containerd,logs,var-log,sysctl}; cd "$dir"; export PATH=$bin:$PATH
mount -t tmpfs tmpfs /run; mount --bind var-log /var/log; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /sys/fs/cgroup
for c in "${hierarchies[@]}"; do
  mkdir "/sys/fs/cgroup/${c#name=}"; mount -t cgroup -o "$c" cgroup "/sys/fs/cgroup/${c#name=}"
  if [[ $c == *,* ]]; then for one in ${c//,/ }; do ln -s "$c" "/sys/fs/cgroup/$one"; done; fi
done
mount -t tmpfs tmpfs /var/lib  # The kubelet and the network plugins write to fixed paths here.
# The kubelet sets these for the whole kernel unless they already have its values. It gets private files instead.
for s in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  f=sysctl/$(basename "${s%=*}"); echo "${s#*=}" > "$f"; [[ -e /proc/sys/${s%=*} ]] && mount --bind "$f" "/proc/sys/${s%=*}"
done
# The kubelet gives the pods every core that is online, but the node may have only some.
cat /sys/fs/cgroup/cpuset/cpuset.cpus > online; mount --bind online /sys/devices/system/cpu/online
mkdir /run/containerd; ln -s "$dir/containerd.sock" /run/containerd/containerd.sock  # cAdvisor looks only here
mount --make-rshared /
ip link set lo up; ip link add eth0 type bridge; ip address add "$ip/24" dev eth0; ip link set eth0 up; ip route add default dev eth0
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
if [[ $family == 6 ]]; then
  sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0 net.bridge.bridge-nf-call-ip6tables=1
  ip address add "$inner/64" dev eth0 nodad; ip -6 route add default dev eth0
fi

{
  openssl genrsa -out sa.key 2048; openssl rsa -in sa.key -pubout -out sa.pub
  openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=ca -keyout ca.key -out ca.crt
  openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=node -CA ca.crt -CAkey ca.key -keyout node.key -out node.crt -addext basicConstraints=CA:FALSE \
    -addext "subjectAltName=IP:127.0.0.1,IP:$ip,IP:$inner,IP:$api,DNS:$name,DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local"
} 2> logs/openssl.log
echo 'admin,admin,admin,"system:masters"' > tokens.csv; echo "nameserver 127.0.0.1" > resolv.conf
cat > admin.kubeconfig <<KC
apiVersion: v1
kind: Config
clusters: [{ name: $name, cluster: { server: "https://$ip:6443", certificate-authority: $dir/ca.crt } }]
users: [{ name: admin, user: { token: admin } }]
contexts: [{ name: $name, context: { cluster: $name, user: admin } }]
current-context: $name
KC
cat > cni/10-pods.conflist <<CNI
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "$pods", "dataDir": "/run/cni-ipam"}}]}
CNI
cat > containerd.toml <<TOML
version = 2
root = "$dir/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc = { address = "$dir/containerd.sock" }
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:local"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$dir/cni" }
TOML
cat > kubelet.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$dir/containerd.sock
cgroupDriver: cgroupfs
failCgroupV1: false
oomScoreAdj: 0
maxPods: 200
volumePluginDir: $dir/volume-plugins
clusterDNS: ["$inner"]
clusterDomain: cluster.local
resolvConf: ""
tlsCertFile: $dir/node.crt
tlsPrivateKeyFile: $dir/node.key
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: 100Mi, nodefs.available: 0%, imagefs.available: 0% }
YAML
printf 'cluster.local:53 {\n bind %s\n kubernetes cluster.local {\n  kubeconfig %s %s\n  pods insecure\n }\n}\n.:53 {\n bind %s\n template ANY ANY {\n  rcode NXDOMAIN\n }\n}\n' "$inner" "$dir/admin.kubeconfig" "$name" "$inner" > Corefile

# The node's programs share one CPU weight. With one per thread, starting a few pods would stall all others.
for c in cpu memory; do mkdir "/sys/fs/cgroup/$c/system"; echo $$ > "/sys/fs/cgroup/$c/system/cgroup.procs"; done
declare -A started
start() { local log=$1; shift; "$@" > "logs/$log.log" 2>&1 & started[$log]=$!; }
# Waits until a command succeeds. Fails at once if a program of the node has ended.
await() {
  local what=$1 end=$((SECONDS + 240)) program; shift
  until "$@" > /dev/null 2>&1; do
    for program in "${!started[@]}"; do
      kill -0 "${started[$program]}" 2> /dev/null || { echo "$program has ended:"; tail -n 5 "logs/$program.log"; exit 1; } >&2
    done
    ((SECONDS < end)) || { echo "$what is not ready after four minutes:"; tail -n 3 logs/*.log; exit 1; } >&2
    sleep 1
  done
}
api() { curl -sf --max-time 5 --cacert ca.crt -H 'Authorization: Bearer admin' "https://$ip:6443$1"; }
node_takes_pods() { local node; node=$(api "/api/v1/nodes/$name") && [[ $node == *KubeletReady* && $node != *'"taints"'* ]]; }
start etcd etcd --data-dir etcd --unsafe-no-fsync
start containerd containerd --config containerd.toml
start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$inner" --tls-cert-file node.crt --tls-private-key-file node.key --token-auth-file tokens.csv \
  --authorization-mode Node,RBAC --service-cluster-ip-range "$services" --service-account-issuer https://kubernetes.default.svc --service-account-key-file sa.pub \
  --service-account-signing-key-file sa.key --kubelet-preferred-address-types InternalIP --allow-privileged
export KUBECONFIG=$dir/admin.kubeconfig
await "the API server" api /readyz

start controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --service-account-private-key-file sa.key --root-ca-file ca.crt --secure-port 0 --leader-elect=false \
  --flex-volume-plugin-dir "$dir/volume-plugins"
start scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false
start kubelet kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --root-dir "$dir/kubelet" --cert-dir "$dir/certs" --node-ip "$inner"
start proxy kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr "$pods" --oom-score-adj 0 --conntrack-max-per-core 0
start coredns coredns -conf Corefile
echo $! > /sys/fs/cgroup/cpu/cgroup.procs  # Every request between pods waits for CoreDNS.
await "the node" node_takes_pods
await "the controller manager" api /api/v1/namespaces/default/serviceaccounts/default
echo ready
# This shell is process 1 of the namespace and reaps the processes that runc leaves behind.
while :; do sleep 3600 & wait $!; done
