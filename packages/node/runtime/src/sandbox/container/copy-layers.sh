# Copies an image's layers into ./root. This is the fallback for kernels and file systems on which overlayfs is not
# usable.
# Arguments: the name of the file that lists the paths that a layer deletes (its whiteouts); then the layers, lowest
# first.
#
# Before a layer is copied, the paths that it deletes or replaces are removed. The removal follows no symlinks, because
# they could point outside the copy. It meets no mount point, because volumes are mounted only after the copy is made.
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
