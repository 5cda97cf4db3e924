# Removes all that the kubelet and the proxy of a machine add to its network. Each step may find nothing to do.
exec 2>/dev/null
nft list tables | grep ' flotilla-' | while read -r table; do nft delete $table; done
iptables -w -S | grep -F flotilla-pods | while read -r _ rule; do iptables -w -D $rule; done
ip link delete flotilla-probe
ip netns delete flotilla-probe
rm -rf /run/flotilla/cni
# `ip netns` has mounted this directory onto itself. It does so again when it needs to.
if [ -z "$(ls -A /run/netns)" ] && grep -q ' /netns /run/netns ' /proc/self/mountinfo; then umount /run/netns && rmdir /run/netns; fi
true
