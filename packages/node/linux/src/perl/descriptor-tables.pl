# Prints each thread id whose file descriptor table differs from that of the preceding id, or can't be compared with it.
# Arguments: the system call number of kcmp(2), then the thread ids.
my ($kcmp, @ids) = map { $_ + 0 } @ARGV;
syscall($kcmp, $ids[ $_ - 1 ], $ids[$_], KCMP_FILES, 0, 0) and print "$ids[$_]\n" for 1 .. $#ids;
