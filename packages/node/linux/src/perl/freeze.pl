# Freezes cgroups and process trees, prints "frozen", and thaws them when its input ends or its time is up, whichever comes
# first. The script is its own watchdog: a caller that dies or hangs can't leave anything frozen (see freeze.ts).
# Arguments: the time limit in seconds, the number of the system call ptrace or 0, and then the control files of the
# freezers and the PIDs of the trees' roots. The exit code is 0 if the input ended in time.
my ($limit, $ptrace, @targets) = @ARGV;
my @freezers = grep { m{^/} } @targets;
my @level = grep { !m{^/} } @targets;
$SIG{$_} = 'IGNORE' for qw(HUP INT TERM PIPE);
$| = 1;

sub contents { open my $file, '<', $_[0] or return ''; local $/; scalar(<$file>) // '' }
sub now { (split ' ', contents('/proc/uptime'))[0] }
sub threads {
  my ($pid) = @_;
  opendir my $tasks, "/proc/$pid/task" or return;
  map { "/proc/$pid/task/$_" } grep { /^\d/ } readdir $tasks;
}
sub running_threads { grep { contents("$_/stat") =~ /.*\) (\S)/s && $1 !~ /[TtZX]/ } threads($_[0]) }

my $deadline = now() + $limit;
my (@signalled, %seen, %is_held, %failures);

# Repeats a step for each item until it returns true for that item. Returns false if the time is up.
sub complete {
  my ($step, @left) = @_;
  select undef, undef, undef, 0.001 while (@left = grep { !$step->($_) } @left) && now() < $deadline;
  now() < $deadline;
}

sub set_freezer {
  my ($path, $is_frozen) = @_;
  open my $file, '>', $path or return;
  syswrite $file, $path =~ /state$/ ? ($is_frozen ? 'FROZEN' : 'THAWED') : $is_frozen;
}

# The request is repeated, because cgroup v1 can miss a new process. A cgroup that is gone counts as frozen.
sub freeze_cgroup {
  my ($path) = @_;
  set_freezer($path, 1);
  contents($path =~ s/freeze$/events/r) !~ /^(?:THAWED|FREEZING|frozen 0)$/m;
}

# Stops a thread as a debugger does. The thread gets no signal, and the kernel continues it when this script ends.
sub trace {
  my $thread = 0 + $_[0] =~ s{.*/}{}r;
  $ptrace && syscall($ptrace, PTRACE_SEIZE, $thread, 0, 0) == 0 && syscall($ptrace, PTRACE_INTERRUPT, $thread, 0, 0) == 0;
}

# Returns true once the process has stopped. One that somebody else has stopped is left alone, and stays stopped.
sub stop_process {
  my ($pid) = @_;
  my @running = running_threads($pid);
  for my $thread (grep { !$is_held{$_} } @running) {
    # A thread that has just exited can't be traced either, so only a second failure counts.
    next if ($is_held{$thread} = trace($thread)) || ++$failures{$thread} < 2;
    $is_held{$thread} = 1;
    push @signalled, $pid;
    kill 'STOP', $pid;
  }
  !@running;
}

# Children stop only after their parents have, so that none is forked unseen, and no parent reacts to a child's stop.
sub stop_trees {
  while (@level = grep { !$seen{$_}++ } @level) {
    complete(\&stop_process, @level) or return 0;
    @level = map { split ' ', contents("$_/children") } map { threads($_) } keys %seen;
  }
  1;
}

my $is_in_time = complete(\&freeze_cgroup, @freezers) && stop_trees();
if ($is_in_time) {
  print "frozen\n";
  my ($input, $left) = ("\1", $deadline - now());
  $is_in_time = $left > 0 && select($input, undef, undef, $left) > 0;
}
set_freezer($_, 0) for @freezers;
kill 'CONT', reverse @signalled;
exit($is_in_time ? 0 : 1);
