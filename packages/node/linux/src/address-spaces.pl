# Arguments: the number of kcmp(2), then pids. Prints the pids, but only one of those that share an address space.
my ($kcmp, @pids) = map { $_ + 0 } @ARGV;

# With KCMP_VM (1), kcmp returns 0 for the same address space, 1 or 2 to order different ones, and -1 if it fails.
sub compare { syscall($kcmp, $_[0], $_[1], 1, 0, 0) }

my @comparable;
for my $pid (@pids) {
  if (compare($pid, $pid) == 0) { push @comparable, $pid } else { print "$pid\n" }
}
my @sorted = sort { (0, -1, 1)[ compare($a, $b) ] } @comparable;
for my $index (0 .. $#sorted) {
  print "$sorted[$index]\n" if $index == 0 or compare($sorted[ $index - 1 ], $sorted[$index]) != 0;
}
