# A fragment: enters the working directory, and exits with 127 unless the container has the program.
# Arguments: working directory, PATH, argv. Leaves argv in "$@".
directory=$1 search=$2:
shift 2
cd "$directory"
case $1 in */*) found=$1 search= ;; *) found= ;; esac
while [ -n "$search" ]; do
  found=${search%%:*}/$1
  search=${search#*:}
  if [ -f "$found" ] && [ -x "$found" ]; then search=; fi
done
if ! { [ -f "$found" ] && [ -x "$found" ]; }; then echo "\"$1\": executable file not found in the container" >&2; exit 127; fi
