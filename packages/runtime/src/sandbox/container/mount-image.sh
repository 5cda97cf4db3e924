# A fragment: mounts an image at $root/image. Also reads $layers (lowest first), $lower (the same as a lowerdir),
# $can_overlay (true or false) and $whiteouts (the name of the file that lists what a layer hides).
#
# Where the kernel or the file system has no overlayfs for us, each layer is copied over those below it. What a layer hides
# or replaces is removed first, without following symlinks, which could lead out of the copy.
cd "$root/.."
export LIBMOUNT_FORCE_MOUNT2=always
if ! { $can_overlay && mount -t overlay -o "nodev,userxattr,lowerdir=$lower,upperdir=upper,workdir=work" overlay root/image 2>/dev/null; }; then
  mkdir copy
  for layer in $layers upper; do
    (cd "$layer/" && find . ! -type d -print0 && cat "../$whiteouts" 2>/dev/null || :) | sort -zu > replaced
    (cd copy && find . -print0) | sort -z > present
    comm -z -12 replaced present | (cd copy && xargs -0 -r rm -rf --)
    tar --create --file=- --xattrs --directory="$layer/" . |
      tar --extract --file=- --xattrs --xattrs-include='*' --preserve-permissions --directory=copy
  done
  find copy -type c -exec sh -c 'for file; do [ "$(stat -c %t,%T "$file")" != 0,0 ] || rm "$file"; done' sh {} +
  mount -o bind,nodev copy root/image
fi
