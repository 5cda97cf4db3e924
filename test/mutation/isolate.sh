#!/bin/sh
# Runs a command where it can't harm the machine: isolate.sh WRITABLE-DIRECTORY COMMAND…
#
# A mutant may remove the wrong directory or signal the wrong process. So the command gets its own processes and network, and a view of the
# machine's files that is read-only, except for the given directory and for empty temporary directories.
set -eu
PATH=$PATH:/usr/sbin:/sbin

if [ "$1" != --inside ]; then
  # An ordinary user needs a user namespace to mount, and keeps the same id in it.
  [ "$(id -u)" = 0 ] && user='' || user='--map-current-user --keep-caps'
  exec unshare $user --mount --net --pid --fork --kill-child --mount-proc "$0" --inside "$@"
fi

writable=$2
shift 2
ip link set lo up
mount --bind "$writable" "$writable"
# The writable directory may lie in /tmp, which is about to be covered. As the current directory it can still be reached.
start=$PWD
cd "$writable"
findmnt --list --noheadings --output TARGET | while read -r target; do
  case $target in
    "$writable" | /proc | /proc/* | /dev | /dev/*) ;;
    /) mount -o remount,bind,ro / ;;
    # A mount that another one covers can't be reached, and needs no protection.
    *) mount -o remount,bind,ro "$target" 2>/dev/null || true ;;
  esac
done
for directory in /tmp /var/tmp /run /dev/shm /var/lib/flotilla; do
  [ ! -d $directory ] || mount -t tmpfs none $directory
done
mount --mkdir --no-canonicalize --bind . "$writable"
cd "$start"
# The shell stays the first process, and reaps the orphans of the tests.
setpriv --ambient-caps=-all env -u TMPDIR "$@"
