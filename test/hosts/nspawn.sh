# Boots a Debian root under systemd-nspawn, in a new network namespace on the first segment. It runs on the router, in a mount namespace
# of its own. Arguments: the host's name, its directory, the root, its address, its MAC address, and then options of systemd-nspawn.
set -e
name=$1 directory=$2 root=$3 address=$4 mac=$5
shift 5
mount -t tmpfs tmpfs /run
mount -t overlay -o "lowerdir=$root,upperdir=$directory/changes,workdir=$directory/work" overlay "$directory/root"
# A disk of its own keeps the free space of the real machine from deciding whether the kubelet evicts pods.
mount -o loop "$directory/disk.img" "$directory/lib"

# The kernel may not have removed the link of the last boot yet.
ip link delete dev "$name" 2>/dev/null || true
ip netns add host
ip link add name "$name" up master segment0 type veth peer name eth0 address "$mac" netns host
ip -n host -batch - <<END
link set eth0 up
address add $address/24 dev eth0
route add default via ${address%.*}.1
END
# A new namespace inherits these from the real machine. The strict filter is the harder case for the pod network.
nsenter --net=/run/netns/host sh -ec 'cd /proc/sys/net/ipv4; echo 0 >ip_forward; echo 1 >conf/all/rp_filter'

# Overlays can't be stacked, so /var/lib and /home, which hold the containers' overlays, are not on the root.
export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
exec systemd-nspawn --quiet --boot --directory="$directory/root" --machine="$name" --register=no --keep-unit --console=passive \
  --link-journal=no --resolv-conf=off --timezone=off --network-namespace-path=/run/netns/host \
  --capability=CAP_NET_ADMIN --system-call-filter='@keyring bpf' --bind="$directory/lib:/var/lib" --bind="$directory/home:/home" "$@"
