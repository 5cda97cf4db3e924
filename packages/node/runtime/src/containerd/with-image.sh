# Runs a command in a temporary directory in which a containerd image is mounted read-only at ./root. The script must be
# started in a new mount namespace.
# Arguments: the image, and the command.
set -e
image=$1
shift
directory=$(mktemp -d)
cd "$directory"
mkdir root stage
# containerd creates a snapshot that is named after the mount point, and this trap removes it. If the script is killed,
# the snapshot expires after a day.
trap 'umount --lazy root 2>/dev/null || true; ctr images unmount --rm "$directory/root" >/dev/null || true; rmdir root stage "$directory"' EXIT
ctr images mount "$image" "$directory/root" >/dev/null
"$@"
