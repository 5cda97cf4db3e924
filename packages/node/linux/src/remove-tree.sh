# Removes the tree at $1 with rm(1), unless something is mounted at or below it. In that case it removes nothing, prints
# the mount point, and fails.
#
# rm's own --one-file-system is not enough: it enters bind mounts of the same file system and a mount at the path
# itself, and BusyBox lacks it.
name=${1##*/}
[ -n "$name" ] || exit 1
cd -P -- "${1%"$name"}." || exit
# Escape the path as the mount table does.
rest=${PWD%/}/$name
tree=
tab=$(printf '\t')
newline='
'
while [ -n "$rest" ]; do
  character=${rest%"${rest#?}"}
  rest=${rest#?}
  case $character in
    ' ') character='\040' ;;
    "$tab") character='\011' ;;
    "$newline") character='\012' ;;
    \\) character='\134' ;;
  esac
  tree=$tree$character
done
while read -r _ _ _ _ point _; do
  case $point/ in "$tree"/*) printf %s "$point"; exit 1 ;; esac
done < /proc/self/mountinfo || exit
rm -rf -- "$name"
