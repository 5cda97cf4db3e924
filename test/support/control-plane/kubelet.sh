# Waits until kubeadm has written the kubelet's files, and then runs a kubelet in the same way as kubeadm's systemd
# unit.
# Arguments: `flotilla` for Flotilla's kubelet, or the path of the real kubelet, and then flags that override the others.
set -e
kubelet=$1
shift
until [ -e /var/lib/kubelet/kubeadm-flags.env ] && [ -e /var/lib/kubelet/config.yaml ]; do sleep 0.1; done
. /var/lib/kubelet/kubeadm-flags.env
flags="--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf
  --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS"
[ "$kubelet" != flotilla ] || exec flotilla kubelet $flags "$@"

# The real kubelet overwrites these machine-wide sysctls unless they already have the values that it expects. So
# ordinary files with those values are mounted over them.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" >"$file"
  [ ! -e "/proc/sys/${setting%=*}" ] || mount --bind "$file" "/proc/sys/${setting%=*}"
done

# The extra flags adapt the kubelet to a test host, which has no systemd and shares its kernel and root file system with
# the real machine.
exec "$kubelet" $flags \
  --cgroup-driver=cgroupfs --cgroups-per-qos=false --enforce-node-allocatable=none --fail-swap-on=false --fail-cgroupv1=false \
  --oom-score-adj="$(cat /proc/self/oom_score_adj)" --volume-plugin-dir=/var/lib/kubelet/flex \
  --image-gc-high-threshold=100 --eviction-hard='memory.available<1Mi' "$@"
