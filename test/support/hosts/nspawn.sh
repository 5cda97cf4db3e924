# Boots a Debian root file system as a test host under systemd-nspawn, in a new network namespace that is attached to
# the first network segment. The script runs on the test network's router, in a separate mount namespace.
# Arguments: the host's name, its directory, the root file system, its address, its MAC address, and then options for
# systemd-nspawn.
set -e
name=$1 directory=$2 root=$3 address=$4 mac=$5
shift 5
mount -t tmpfs tmpfs /run
mount -t overlay -o "lowerdir=$root,upperdir=$directory/changes,workdir=$directory/work" overlay "$directory/root"
# The host gets its own disk image, so that the free space of the real machine does not affect whether the kubelet
# evicts pods.
mount -o loop "$directory/disk.img" "$directory/lib"

# The link from the host's previous boot may still exist, because the kernel removes it asynchronously.
ip link delete dev "$name" 2>/dev/null || true
ip netns add host
ip link add name "$name" up master segment0 type veth peer name eth0 address "$mac" netns host
ip -n host -batch - <<END
link set eth0 up
address add $address/24 dev eth0
route add default via ${address%.*}.1
END
# These sysctls are set explicitly, because a new namespace inherits them from the real machine. Strict reverse path
# filtering is chosen because it is the harder case for the pod network.
nsenter --net=/run/netns/host sh -ec 'cd /proc/sys/net/ipv4; echo 0 >ip_forward; echo 1 >conf/all/rp_filter'

# /var/lib and /home are bind-mounted from outside the root overlay, because they contain the containers' overlays, and
# overlays can't be stacked.
export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
exec systemd-nspawn --quiet --boot --directory="$directory/root" --machine="$name" --register=no --keep-unit --console=passive \
  --link-journal=no --resolv-conf=off --timezone=off --network-namespace-path=/run/netns/host \
  --capability=CAP_NET_ADMIN --system-call-filter='@keyring bpf' --bind="$directory/lib:/var/lib" --bind="$directory/home:/home" "$@"
