# Removes all that the kubelet and the proxy of a machine add to its network. Each step may find nothing to do.
exec 2>/dev/null
nft list tables | grep ' flotilla-' | while read -r table; do nft delete $table; done
iptables -w -S FORWARD | grep -F flotilla-pods | while read -r _ rule; do iptables -w -D $rule; done
ip link delete flotilla-probe
ip netns delete flotilla-probe
rm -rf /run/flotilla/cni
