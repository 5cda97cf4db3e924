# Holds the namespaces around all test hosts until its stdin closes, which it also does when the test is killed. Then removes what is left.
# Arguments: the directory of the hosts, then their cgroup in each hierarchy.
directory=$1
shift
unshare --net --mount --pid --fork --kill-child --mount-proc sh -c 'echo started; cat'
# nsenter is in the cgroups too, and exits a moment after its child.
for _ in $(seq 100); do
  find "$@" -depth -type d -delete 2>/dev/null
  ls -d "$@" 2>/dev/null | grep -q . || break
  sleep 0.1
done
rm -rf "$directory"
