# Removes everything that the kubelet and the Service proxy add to the network configuration of a machine. Errors are
# ignored, because each item may already be absent.
exec 2>/dev/null
nft list tables | grep ' flotilla-' | while read -r table; do nft delete $table; done
iptables -w -S | grep -F flotilla-pods | while read -r _ rule; do iptables -w -D $rule; done
ip link delete flotilla-probe
ip netns delete flotilla-probe
# `ip netns` bind-mounts /run/netns onto itself. The mount can be removed safely, because `ip netns` recreates it when
# needed.
if [ -z "$(ls -A /run/netns)" ] && grep -q ' /netns /run/netns ' /proc/self/mountinfo; then umount /run/netns && rmdir /run/netns; fi
true
