# Runs a kubelet as kubeadm's systemd unit does, once kubeadm has written its files. Argument: `flotilla`, or the real program.
set -e
until [ -e /var/lib/kubelet/kubeadm-flags.env ] && [ -e /var/lib/kubelet/config.yaml ]; do sleep 0.1; done
. /var/lib/kubelet/kubeadm-flags.env
flags="--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf
  --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS"
[ "$1" != flotilla ] || exec flotilla kubelet $flags

# The real kubelet writes these settings of the whole machine unless it finds the values that it wants, so it is shown files.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" >"$file"
  [ ! -e "/proc/sys/${setting%=*}" ] || mount --bind "$file" "/proc/sys/${setting%=*}"
done

# The last flags are for a test host, which has no systemd and shares its kernel and its root file system.
exec "$1" $flags \
  --cgroup-driver=cgroupfs --cgroups-per-qos=false --enforce-node-allocatable=none --fail-swap-on=false \
  --oom-score-adj="$(cat /proc/self/oom_score_adj)" --volume-plugin-dir=/var/lib/kubelet/flex \
  --image-gc-high-threshold=100 --eviction-hard='memory.available<1Mi'
