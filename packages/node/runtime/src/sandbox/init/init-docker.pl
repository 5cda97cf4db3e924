# The steps for the settings of a container that only Docker has (see init.ts).

# -1 is RLIM_INFINITY.
sub set_limit {
  my ($name, $resource, $soft, $hard) = @_;
  try_call('prlimit64', 0, $resource + 0, pack('q2', $soft, $hard), 0) or die "failed to set $name: $!\n";
}

# CLONE_NEWNET. The loopback interface is brought up with SIOCSIFFLAGS, on a socket of AF_INET and SOCK_DGRAM.
sub isolate_network {
  call('unshare', 0x40000000);
  socket(my $socket, 2, 2, 0) or die "socket: $!\n";
  ioctl($socket, 0x8914, my $request = pack 'a16 s x22', 'lo', 1) or die "failed to bring lo up: $!\n";
  write_file('/proc/sys/net/ipv4/ip_unprivileged_port_start', '0') or die "ip_unprivileged_port_start: $!\n";
}

# The remaining steps run in a child. This process passes signals on to it, reaps orphans, and exits as the child does.
# It has dropped its privileges, and it keeps no descriptor or directory of the host, so the container may look into it:
# programs write their logs to /proc/1/fd/1.
sub continue_below_init {
  reopen_null();
  close_descriptors();
  chdir '/' or die "chdir: $!\n";
  # PR_SET_CHILD_SUBREAPER, for a shared PID namespace, in which this process is not PID 1.
  call('prctl', 36, 1, 0, 0, 0);
  my ($child, @pending);
  my @signals = grep { !/^(?:CHLD|CLD|KILL|STOP|FPE|ILL|SEGV|BUS|TRAP|SYS|TTIN|TTOU|NUM3[23])$/ } keys %SIG;
  $SIG{$_} = sub { $child ? kill $_[0], $child : push @pending, $_[0] } for @signals;
  $child = fork // die "fork: $!\n";
  return take_terminal() if !$child;
  kill $_, $child for @pending;
  close $report;
  $0 = 'docker-init';
  # A user other than root would have lost its capabilities in execve. PR_SET_DUMPABLE comes after that.
  set_capabilities(0) if $<;
  call('prctl', 4, 1, 0, 0, 0);
  1 until wait == $child;
  exit_as_child();
}

# With a process group of its own in the foreground (TIOCSPGRP), the program gets Ctrl-C once, and not again from the init process.
sub take_terminal {
  -t STDIN or return;
  local $SIG{TTOU} = 'IGNORE';
  setpgrp 0, 0;
  ioctl(STDIN, 0x5410, my $group = pack 'i', getpgrp) or die "failed to take the terminal: $!\n";
}
