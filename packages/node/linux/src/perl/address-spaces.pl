# Prints the given pids, but only one pid for each group of processes that share an address space.
# Arguments: the system call number of kcmp(2), then the pids.
my ($kcmp, @pids) = map { $_ + 0 } @ARGV;

# Compares the address spaces of two processes. Returns 0 if they are the same, 1 or 2 to order different
# address spaces, and -1 on failure.
sub compare { syscall($kcmp, $_[0], $_[1], KCMP_VM, 0, 0) }

my @comparable;
for my $pid (@pids) {
  if (compare($pid, $pid) == 0) { push @comparable, $pid } else { print "$pid\n" }
}
my @sorted = sort { (0, -1, 1)[ compare($a, $b) ] } @comparable;
for my $index (0 .. $#sorted) {
  print "$sorted[$index]\n" if $index == 0 or compare($sorted[ $index - 1 ], $sorted[$index]) != 0;
}
