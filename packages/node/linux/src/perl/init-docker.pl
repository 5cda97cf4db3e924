# The init steps that implement container settings which exist in Docker but not in Kubernetes.

# Sets the soft and hard value of a resource limit. The value -1 is RLIM_INFINITY.
sub set_limit {
  my ($name, $resource, $soft, $hard) = @_;
  try_call('prlimit64', 0, $resource + 0, pack('q2', $soft, $hard), 0) or die "failed to set $name: $!\n";
}

# Moves the process into a new network namespace, and brings its loopback interface up.
sub isolate_network {
  call('unshare', CLONE_NEWNET);
  socket(my $socket, AF_INET, SOCK_DGRAM, 0) or die "socket: $!\n";
  ioctl($socket, SIOCSIFFLAGS, my $request = pack 'a16 s x22', 'lo', IFF_UP) or die "failed to bring lo up: $!\n";
  write_file('/proc/sys/net/ipv4/ip_unprivileged_port_start', '0') or die "ip_unprivileged_port_start: $!\n";
}

# Forks, and runs the remaining steps in the child. The parent becomes the init process of the container: it forwards
# signals to the child, reaps orphans, and exits with the status of the child.
# The container may inspect the init process, which it needs because programs write their logs to /proc/1/fd/1. That is
# safe, because the init process has dropped its privileges and keeps no descriptor or directory of the host.
sub continue_below_init {
  reopen_null();
  close_descriptors();
  chdir '/' or die "chdir: $!\n";
  # PR_SET_CHILD_SUBREAPER lets this process reap orphans even in a shared PID namespace, where it is not PID 1.
  call('prctl', PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
  my ($child, @pending);
  my @signals = grep { !/^(?:CHLD|CLD|KILL|STOP|FPE|ILL|SEGV|BUS|TRAP|SYS|TTIN|TTOU|NUM3[23])$/ } keys %SIG;
  $SIG{$_} = sub { $child ? kill $_[0], $child : push @pending, $_[0] } for @signals;
  $child = fork // die "fork: $!\n";
  return take_terminal() if !$child;
  kill $_, $child for @pending;
  close $report;
  $0 = 'docker-init';
  # A non-root user would have lost its capabilities in execve, which this process never calls, so they are dropped
  # here. Only then does PR_SET_DUMPABLE let the container inspect the process.
  set_capabilities(0) if $<;
  call('prctl', PR_SET_DUMPABLE, 1, 0, 0, 0);
  1 until wait == $child;
  exit_as_child();
}

# Puts the program in a new process group, and makes that the foreground group of the terminal. The program
# then receives Ctrl-C once, and not a second time through the init process.
sub take_terminal {
  -t STDIN or return;
  local $SIG{TTOU} = 'IGNORE';
  setpgrp 0, 0;
  ioctl(STDIN, TIOCSPGRP, my $group = pack 'i', getpgrp) or die "failed to take the terminal: $!\n";
}
