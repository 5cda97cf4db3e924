# Copies an image's layers into ./root, where the kernel or the file system has no overlayfs for us.
# Arguments: the name of the file that lists what a layer hides, and the layers, lowest first.
#
# What a layer hides or replaces is removed first, without following symlinks, which could lead out of the copy.
set -e
exec 2>&1
whiteouts=$1
shift
for layer in "$@" upper; do
  (cd "$layer/" && find . ! -type d -print0 && cat "../$whiteouts" 2>/dev/null || :) | sort -zu > replaced
  (cd root && find . -print0) | sort -z > present
  comm -z -12 replaced present | (cd root && xargs -0 -r rm -rf --)
  tar --create --file=- --xattrs --directory="$layer/" . |
    tar --extract --file=- --xattrs --xattrs-include='*' --preserve-permissions --directory=root
done
find root -type c -exec sh -c 'for file; do [ "$(stat -c %t,%T "$file")" != 0,0 ] || rm "$file"; done' sh {} +
