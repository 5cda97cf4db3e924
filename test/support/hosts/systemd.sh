# Boots systemd on a test host, in new PID, mount and cgroup namespaces, and prints its pid. systemd gets only empty
# target units, because the distribution's units would change the real machine.
set -e
if [ "$1" = boot ]; then
  umount --lazy /sys/fs/cgroup
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mount -t tmpfs tmpfs /etc/systemd/system
  mkdir -p /run/units /run/systemd/system.conf.d
  printf '[Manager]\nDefaultEnvironment="FLOTILLA_INVALID_WRITES=%s"\n' "$FLOTILLA_INVALID_WRITES" >/run/systemd/system.conf.d/test.conf
  for target in default sysinit basic multi-user network-online shutdown; do echo '[Unit]' >/run/units/$target.target; done
  # /proc/sys is read-only while systemd boots. Otherwise systemd would raise fs.file-max and fs.nr_open on the real
  # machine.
  mount --bind -o ro /proc/sys /proc/sys
  export container=test SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/units SYSTEMD_GENERATOR_PATH=/none SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/none
  exec /lib/systemd/systemd --log-target=null --show-status=no --default-standard-output=null
fi

cgroup=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)/systemd
mkdir "$cgroup"
echo $$ >"$cgroup/cgroup.procs"
unshare --pid --fork --mount-proc --cgroup sh "$0" boot &
until [ -S /run/systemd/private ]; do
  kill -0 $!
  sleep 0.1
done
read -r pid _ <"/proc/$!/task/$!/children" || true
nsenter --target "$pid" --mount --pid umount /proc/sys
echo "systemd is process $pid"
wait
