# Runs its arguments as the command of a container, and writes the exit code to descriptor 7. The script only keeps
# descriptors 8 and 9 open, and does not use them. It survives the signals that are sent to the container's process
# group, and discards the shell's own "Killed" message.
exec 6>&2 2>/dev/null
trap : HUP INT QUIT ABRT USR1 USR2 PIPE ALRM TERM
(exec "$@" 2>&6 6>&- 7>&- 8<&- 9<&-)
code=$?
echo $code >&7
exit $code
