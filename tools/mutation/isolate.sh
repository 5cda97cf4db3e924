#!/bin/sh
# Runs a command in isolation, so that it can't harm the machine. Usage: isolate.sh WRITABLE-DIRECTORY COMMAND…
#
# Code with an inserted bug (a mutant) may remove the wrong directory or signal the wrong process. So the command runs
# in its own PID and network namespaces. The machine's files are read-only for it, except for the given directory and
# for empty temporary directories.
set -eu
PATH=$PATH:/usr/sbin:/sbin

if [ "$1" != --inside ]; then
  # A non-root user needs a user namespace to mount file systems, and keeps the same uid in that namespace.
  [ "$(id -u)" = 0 ] && user='' || user='--map-current-user --keep-caps'
  exec unshare $user --mount --net --pid --fork --kill-child --mount-proc "$0" --inside "$@"
fi

writable=$2
shift 2
ip link set lo up
mount --bind "$writable" "$writable"
# The writable directory may be inside /tmp, which is about to be hidden by a new tmpfs. Making it the current directory
# keeps it reachable.
start=$PWD
cd "$writable"
findmnt --list --noheadings --output TARGET | while read -r target; do
  case $target in
    "$writable" | /proc | /proc/* | /dev | /dev/*) ;;
    /) mount -o remount,bind,ro / ;;
    # Errors are ignored, because a mount that is hidden under another mount is unreachable and needs no protection.
    *) mount -o remount,bind,ro "$target" 2>/dev/null || true ;;
  esac
done
for directory in /tmp /var/tmp /run /dev/shm /var/lib/flotilla; do
  [ ! -d $directory ] || mount -t tmpfs none $directory
done
mount --mkdir --no-canonicalize --bind . "$writable"
cd "$start"
# The command is not run with exec, so that the shell remains PID 1 and reaps the orphaned processes of the tests.
setpriv --ambient-caps=-all env -u TMPDIR "$@"
