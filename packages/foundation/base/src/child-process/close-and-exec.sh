# close-and-exec.pl for machines without Perl. It needs bash or BusyBox ash: dash cannot close descriptors above 9.
# Arguments: the directory that lists descriptors, the descriptors to keep ("0 1 2"), the cgroup files to join (one a line), the
# path of `env`, references to the variables that hold the program's environment ('"$V0" "$V1"'), and the program's argv.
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

# `env` would take a program with "=" in its path for a variable.
case $1 in *=*) set -- "${env%/*}/nice" -n 0 "$@" ;; esac
# Node adds the variables of the IPC channel by itself.
[ -z "$NODE_CHANNEL_FD" ] || set -- "NODE_CHANNEL_FD=$NODE_CHANNEL_FD" "NODE_CHANNEL_SERIALIZATION_MODE=$NODE_CHANNEL_SERIALIZATION_MODE" "$@"
eval "set -- $variables \"\$@\""
exec "$env" -i -- "$@"
