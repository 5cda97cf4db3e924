# Lets the cluster's traffic through the FORWARD chain of iptables, where Docker and ufw drop all that they do not know. A rule in a
# table of our own could not override that. The proxy sets the mark on connections from outside to a Service, whose endpoint may be no pod.
# Arguments: the cluster's IPv4 pod CIDR. It prints a line for each rule that it inserts.
command -v iptables >/dev/null || exit 0
iptables -w -S FORWARD 2>/dev/null | grep -qE '^-P FORWARD DROP|-j (DROP|REJECT)' || exit 0
for match in "-s $1" "-d $1" '-m connmark --mark 0x4000/0x4000'; do
  rule="$match -m comment --comment flotilla-pods -j ACCEPT"
  iptables -w -C FORWARD $rule 2>/dev/null && continue
  iptables -w -I FORWARD $rule || exit
  echo "iptables -I FORWARD $rule"
done
