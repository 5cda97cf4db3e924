# A fragment: mounts /proc, /dev and the volumes of a container, after pivot_root and while the machine's files are at /old.
# Shifts four arguments for each of $volumes: source, target, kind and options. The kind "own" only creates a directory.
#
# A mount point in the image is safe: `inside` has resolved its symlinks, and nobody else writes there. A mount point within
# a volume is not. Another container can swap in a symlink at any moment, and so create files on the machine or cover the
# programs that prepare this container (CVE-2021-30465). Such a mount point is opened one component at a time, and the
# volume is moved onto the open file.
mount --rbind /proc /image/proc
mount --rbind /dev /image/dev

# Sets $target to the resolved location of a container path. The image's symlinks cannot lead out of the image.
inside() {
  target=/image rest=$1 links=0
  while [ -n "$rest" ]; do
    part=${rest%%/*}
    case $rest in */*) rest=${rest#*/} ;; *) rest= ;; esac
    case $part in
    '' | .) ;;
    ..) [ "$target" = /image ] || target=${target%/*} ;;
    *)
      if [ -L "$target/$part" ]; then
        links=$((links + 1))
        [ "$links" -le 40 ] || { echo "too many levels of symbolic links in $1" >&2; exit 1; }
        link=$(readlink "$target/$part")
        case $link in /*) target=/image ;; esac
        rest=$link/$rest
      else
        target=$target/$part
      fi
      ;;
    esac
  done
}

is_nested() {
  at=$target
  while [ -n "$at" ]; do
    case $mounted in *"<$at>"*) return 0 ;; esac
    at=${at%/*}
  done
  return 1
}

replaced() {
  echo "the mount point ${target#/image} was replaced by a symlink" >&2
  exit 1
}

# Arguments: source, kind, options. Reads $target and $parent.
mount_nested() (
  cd /
  rest=${parent#/}/
  while [ -n "$rest" ]; do
    part=${rest%%/*} rest=${rest#*/}
    wanted=${PWD%/}/$part
    [ -d "./$part" ] || mkdir "./$part"
    cd -P "./$part"
    [ "$PWD" = "$wanted" ] || replaced
  done
  case $2 in
  own) exit 0 ;;
  directory) point=. && mkdir -p /run/directory ;;
  file)
    point=./${target##*/} && : > /run/file
    [ -e "$point" ] || (set -C && : > "$point")
    ;;
  esac
  exec 6< "$point"
  [ "$(readlink /proc/self/fd/6)" = "$target" ] || replaced
  mount -o "$3" "/old$1" "/run/$2"
  mount --no-mtab --no-canonicalize --move "/run/$2" /proc/self/fd/6
)

mounted='</image/dev/shm>'
while [ "$volumes" -gt 0 ]; do
  inside "$2"
  if [ "$3" = file ]; then parent=${target%/*}; else parent=$target; fi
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
