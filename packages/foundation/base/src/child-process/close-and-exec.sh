# Closes every file descriptor that the parent did not pass on purpose, then executes a program. This is the equivalent
# of close-and-exec.pl for machines without Perl. It needs bash or BusyBox ash, because dash cannot close descriptors
# above 9.
#
# Arguments, in order:
#   the directory that lists the open descriptors
#   the descriptors to keep ("0 1 2")
#   the cgroup files to join, one per line
#   the path of `env`
#   references to the variables that contain the program's environment ('"$V0" "$V1"')
#   the program's argv
directory=$1 kept=" $2 " cgroups=$3 env=$4 variables=$5
shift 5
[ -d "$directory" ] || { echo "cannot list open descriptors in $directory" >&2; exit 126; }
for fd in "$directory"/*; do
  fd=${fd##*/}
  case $kept in *" $fd "*) ;; *) eval "exec $fd>&-" ;; esac
done

IFS='
'
for file in $cgroups; do echo 0 > "$file"; done

# `env` would mistake a program path that contains "=" for a variable assignment, so such a program is run through
# `nice`.
case $1 in *=*) set -- "${env%/*}/nice" -n 0 "$@" ;; esac
# Node sets the variables of its IPC channel directly in this script's environment, so they must be passed on
# separately.
[ -z "$NODE_CHANNEL_FD" ] || set -- "NODE_CHANNEL_FD=$NODE_CHANNEL_FD" "NODE_CHANNEL_SERIALIZATION_MODE=$NODE_CHANNEL_SERIALIZATION_MODE" "$@"
eval "set -- $variables \"\$@\""
exec "$env" -i -- "$@"
