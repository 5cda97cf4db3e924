# A script fragment that creates anonymous pipes for pipes.ts, which appends the pipeline ": | hold | hold ...". Each
# process of the pipeline keeps its input pipe open as descriptor 5, prints its pid, and exits when the shell's own
# stdin closes.
exec 3<&0 4>&1
hold() {
  exec 5<&0
  read -r pid rest </proc/self/stat
  echo "$pid" >&4
  read -r rest <&3
}
