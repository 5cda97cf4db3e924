# Keeps the outer namespaces that contain all test hosts alive until stdin closes, which also happens if the test is
# killed. Then removes the cgroups and the directory of the hosts.
# Arguments: the directory of the hosts, then their cgroup in each hierarchy.
directory=$1
shift
unshare --net --mount --pid --fork --kill-child --mount-proc sh -c 'echo started; cat'
# The removal is retried because nsenter is also in these cgroups, and exits a moment after its child.
for _ in $(seq 100); do
  find "$@" -depth -type d -delete 2>/dev/null
  ls -d "$@" 2>/dev/null | grep -q . || break
  sleep 0.1
done
rm -rf "$directory"
