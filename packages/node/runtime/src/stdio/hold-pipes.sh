# A fragment, followed by the pipeline ": | hold | hold ...". Each member keeps the pipe that it reads as descriptor 5, prints its
# pid, and exits at the end of the shell's own stdin.
exec 3<&0 4>&1
hold() {
  exec 5<&0
  read -r pid rest </proc/self/stat
  echo "$pid" >&4
  read -r rest <&3
}
