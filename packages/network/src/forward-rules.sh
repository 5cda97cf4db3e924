# Lets pod traffic through the FORWARD chain of iptables, where Docker and ufw drop all that they do not know. A rule in a table of our
# own could not override that. Arguments: the cluster's IPv4 pod CIDR.
command -v iptables >/dev/null || exit 0
iptables -w -S FORWARD 2>/dev/null | grep -qE '^-P FORWARD DROP|-j (DROP|REJECT)' || exit 0
for side in -s -d; do
  rule="$side $1 -m comment --comment flotilla-pods -j ACCEPT"
  iptables -w -C FORWARD $rule 2>/dev/null || iptables -w -I FORWARD $rule || exit
done
