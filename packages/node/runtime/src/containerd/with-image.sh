# Runs a command in a directory that has an image of containerd, read-only, at ./root. Needs a mount namespace of its own.
# Arguments: the image, and the command.
set -e
image=$1
shift
directory=$(mktemp -d)
cd "$directory"
mkdir root stage
# containerd keeps a snapshot under the name of the mount point. If this script is killed, the snapshot expires after a day.
trap 'umount --lazy root 2>/dev/null || true; ctr images unmount --rm "$directory/root" >/dev/null || true; rmdir root stage "$directory"' EXIT
ctr images mount "$image" "$directory/root" >/dev/null
"$@"
