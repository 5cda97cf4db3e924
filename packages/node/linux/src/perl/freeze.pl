# Stops process trees, prints "frozen", and continues them when its input ends or its time is up, whichever comes first.
# The script is its own watchdog: a caller that dies or hangs can't leave a process stopped (see freeze.ts).
# Arguments: the time limit in seconds, and the PIDs of the roots. The exit code is 0 if the input ended in time.
my ($limit, @level) = @ARGV;
$SIG{$_} = 'IGNORE' for qw(HUP INT TERM PIPE);
$| = 1;

sub contents { open my $file, '<', $_[0] or return ''; local $/; scalar(<$file>) // '' }
sub now { (split ' ', contents('/proc/uptime'))[0] }
sub threads {
  my ($pid) = @_;
  opendir my $tasks, "/proc/$pid/task" or return;
  map { "/proc/$pid/task/$_" } grep { /^\d/ } readdir $tasks;
}
sub is_running { grep { contents("$_/stat") =~ /.*\) (\S)/s && $1 !~ /[TtZX]/ } threads($_[0]) }

my $deadline = now() + $limit;
my (@stopped, %seen);

# Children stop only after their parents have, so that none is forked unseen, and no parent reacts to a child's stop.
sub stop_all {
  while (@level = grep { !$seen{$_}++ } @level) {
    # A process that somebody else has stopped stays stopped afterwards.
    my @running = grep { is_running($_) } @level;
    push @stopped, @running;
    kill 'STOP', @running;
    while (@running = grep { is_running($_) } @running) {
      return 0 if now() >= $deadline;
      select undef, undef, undef, 0.001;
    }
    return 0 if now() >= $deadline;
    @level = map { split ' ', contents("$_/children") } map { threads($_) } keys %seen;
  }
  1;
}

my $is_in_time = stop_all();
if ($is_in_time) {
  print "frozen\n";
  my ($input, $left) = ("\1", $deadline - now());
  $is_in_time = $left > 0 && select($input, undef, undef, $left) > 0;
}
kill 'CONT', reverse @stopped;
exit($is_in_time ? 0 : 1);
