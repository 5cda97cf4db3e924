# Runs its arguments, and writes their exit code to descriptor 7. Descriptors 8 and 9 are only kept open.
# It survives the signals that are sent to the container's process group, and its own "Killed" message is discarded.
exec 6>&2 2>/dev/null
trap : HUP INT QUIT ABRT USR1 USR2 PIPE ALRM TERM
(exec "$@" 2>&6 6>&- 7>&- 8<&- 9<&-)
code=$?
echo $code >&7
exit $code
