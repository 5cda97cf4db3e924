# Arguments: the number of kcmp(2), then thread ids. Prints each id whose descriptor table (KCMP_FILES, 2) is not that of
# the id before it, or can't be compared.
my ($kcmp, @ids) = map { $_ + 0 } @ARGV;
syscall($kcmp, $ids[ $_ - 1 ], $ids[$_], 2, 0, 0) and print "$ids[$_]\n" for 1 .. $#ids;
