/**
 * Shell text that mounts a container's volumes, once its outer root is entered and while the machine's files are at `/old`.
 *
 * A mount point in the image is safe: `inside` has resolved its links, and nobody else writes there. A mount point *within a volume* is not.
 * Another container can put a link on the way at any moment, and so make files on the machine, or cover the programs that prepare this
 * container with its own (CVE-2021-30465). Such a point is opened step by step, and the volume is moved onto the opened file.
 */

/** `mount_nested` takes source, kind and options, and reads $target and $parent. */
const nestedMounts = `is_nested() {
  at=$target
  while [ -n "$at" ]; do
    case $mounted in *"<$at>"*) return 0 ;; esac
    at=\${at%/*}
  done
  return 1
}
replaced() {
  echo "a link has taken the place of the mount point \${target#/image}" >&2
  exit 1
}
mount_nested() (
  cd /
  rest=\${parent#/}/
  while [ -n "$rest" ]; do
    part=\${rest%%/*} rest=\${rest#*/}
    wanted=\${PWD%/}/$part
    [ -d "./$part" ] || mkdir "./$part"
    cd -P "./$part"
    [ "$PWD" = "$wanted" ] || replaced
  done
  case $2 in
  own) exit 0 ;;
  directory) point=. && mkdir -p /run/directory ;;
  file)
    point=./\${target##*/} && : > /run/file
    [ -e "$point" ] || (set -C && : > "$point")
    ;;
  esac
  exec 6< "$point"
  [ "$(readlink /proc/self/fd/6)" = "$target" ] || replaced
  mount -o "$3" "/old$1" "/run/$2"
  mount --no-mtab --no-canonicalize --move "/run/$2" /proc/self/fd/6
)
`;

/** Takes four arguments off the shell's list for each of $volumes: source, target, kind and options. The kind `own` only makes a directory. */
export const mountVolumes = `${nestedMounts}mounted='</image/dev/shm>'
while [ "$volumes" -gt 0 ]; do
  inside "$2"
  if [ "$3" = file ]; then parent=\${target%/*}; else parent=$target; fi
  if is_nested; then
    mount_nested "$1" "$3" "$4"
  else
    [ -d "$parent" ] || mkdir -p "$parent"
    [ -e "$target" ] || : > "$target"
    [ "$3" = own ] || mount -o "$4" "/old$1" "$target"
  fi
  [ "$3" = own ] || mounted="$mounted<$target>"
  shift 4
  volumes=$((volumes - 1))
done
`;
