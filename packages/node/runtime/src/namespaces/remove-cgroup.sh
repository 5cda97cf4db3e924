# Kills the processes in the given cgroup directories and their descendants, and removes the directories. A cgroup can
# be removed only when it is empty, so the script retries. It gives up after a minute, because a process may be stuck in
# the kernel.
tries=0
for top; do
  while [ -d "$top" ] && [ $((tries += 1)) -le 1200 ]; do
    find "$top" -depth -type d -exec rmdir {} + && break
    # A process that cgroup v1 has frozen dies only once it is thawed.
    find "$top" -name freezer.state | while IFS= read -r file; do echo THAWED > "$file"; done
    # Only cgroup v2 has cgroup.kill. With cgroup v1, the processes are killed by pid.
    echo 1 > "$top/cgroup.kill" || kill -9 $(find "$top" -name cgroup.procs -exec grep -hvx 0 {} +)
    sleep 0.05
  done
done
