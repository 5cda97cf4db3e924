# The steps that turn this process into a container's program, and the loop that runs them (see init.ts).
# Arguments: for each step its name, the number of its arguments, and these.
#
# No module is loaded, and Perl's own libraries are mapped before the first step. So nothing is read from the image until execve.
my (%constant, $report, $has_start_gate);

sub define_constants { %constant = @_ }
sub constant { $constant{ $_[0] } + 0 }

# Perl passes a string as a pointer, so a number from the arguments needs `+ 0`.
sub try_call { my ($name, @arguments) = @_; syscall(constant($name), @arguments) != -1 }
sub call { &try_call or die "$_[0]: $!\n" }

sub statfs_of {
  my ($path, $result) = ($_[0], "\0" x 120);
  syscall(constant('statfs'), $path, $result) == 0 or die "statfs: $!\n";
  $result;
}

sub write_file {
  my ($path, $text) = @_;
  open(my $file, '>', $path) or return;
  syswrite $file, $text;
}

# Perl marks the descriptor close-on-exec.
sub report_to { open $report, '>&=', $_[0] or die "descriptor $_[0]: $!\n" }

# Lowering the score needs CAP_SYS_RESOURCE on the host. Without it the container inherits the kubelet's.
sub adjust_oom_score { write_file('/proc/self/oom_score_adj', $_[0]) }

# PR_SET_DUMPABLE: until execve, other processes of the pod can neither trace this one nor open its files in /proc.
sub forbid_tracing { call('prctl', 4, 0, 0, 0, 0) }

sub set_hostname { call('sethostname', "$_[0]", length $_[0]) }
sub start_session { call('setsid') }

# KEYCTL_JOIN_SESSION_KEYRING. ENOSYS (38) and EPERM (1) mean that the container can't reach a keyring either.
sub leave_keyring { try_call('keyctl', 1, 0) or $! == 38 or $! == 1 or die "keyctl: $!\n" }

sub join_namespaces {
  my $host_root = join ':', (stat '/')[0, 1];
  my @namespaces = map { open(my $namespace, '<', $_) or die "$_: $!\n"; $namespace } @_;
  call('setns', fileno $_, 0) for @namespaces;
  join(':', (stat '/')[0, 1]) ne $host_root or die "the container is still starting\n";
}

# The argument is a descriptor of the PID namespace, which is closed.
sub join_pids {
  open(my $namespace, '<&=', $_[0]) or die "descriptor $_[0]: $!\n";
  call('setns', fileno $namespace, 0);
}

# Returns the child's pid, and 0 in the child. The parent passes signals on.
sub fork_child {
  my $child = fork // die "fork: $!\n";
  if ($child) { $SIG{$_} = sub { kill $_[0], $child } for qw(HUP INT QUIT TERM USR1 USR2) }
  $child;
}

sub exit_as_child { exit($? & 127 ? 128 + ($? & 127) : $? >> 8) }

# Only a child enters the PID namespace that was joined.
sub continue_in_child {
  my $child = fork_child() or return start_session();
  waitpid $child, 0;
  exit_as_child();
}

# A user without subordinate ids has one uid, which a new user namespace (CLONE_NEWUSER) can map to any number.
sub map_user {
  my ($uid, $gid) = @_;
  call('unshare', 0x10000000);
  write_file("/proc/self/$_->[0]", $_->[1]) or die "$_->[0]: $!\n"
    for [setgroups => 'deny'], [uid_map => "$uid 0 1"], [gid_map => "$gid 0 1"];
}

# SECCOMP_SET_MODE_FILTER. Without no_new_privs it needs CAP_SYS_ADMIN, so it comes before the capabilities are dropped.
sub load_filter {
  my $filter = pack 'H*', $_[0];
  call('seccomp', 1, 0, pack 'S x6 P', length($filter) / 8, $filter);
}

# PR_CAPBSET_DROP. EINVAL (22): this kernel has no such capability.
sub bound_capabilities {
  my $kept = $_[0] + 0;
  $kept >> $_ & 1 or try_call('prctl', 24, $_, 0, 0, 0) or $! == 22 or die "prctl: $!\n" for 0 .. 63;
}

# PR_SET_KEEPCAPS: as under runc, a user other than root loses its capabilities only in execve.
sub set_user {
  my ($uid, $gid, @groups) = map { $_ + 0 } @_;
  call('prctl', 8, 1, 0, 0, 0);
  call('setgroups', scalar @groups, pack 'L*', @groups);
  call('setresgid', $gid, $gid, $gid);
  call('setresuid', $uid, $uid, $uid);
}

# The kernel's sets are effective, permitted and inheritable, for the low 32 capabilities and again for the high ones.
sub set_capabilities {
  my ($header, $sets) = (pack('L2', 0x20080522, 0), "\0" x 24);
  syscall(constant('capget'), $header, $sets) == 0 or die "capget: $!\n";
  my (undef, $low, undef, undef, $high) = unpack 'L6', $sets;
  call('capset', $header, pack 'L6', map { ($_, $_, 0) } $low & $_[0], $high & $_[0] >> 32);
}

# PR_SET_NO_NEW_PRIVS
sub forbid_new_privileges { call('prctl', 38, 1, 0, 0, 0) }

# Descriptors on the host's /dev/null would let the container's root change its owner and mode. As under runc, they get the
# container's, which is read-only. If a volume covers that, they get an empty pipe.
sub reopen_null {
  my $is_null = sub { -c $_[0] && (stat _)[6] == 0x103 };
  my @streams = grep { $is_null->($_) } \*STDIN, \*STDOUT, \*STDERR or return;
  my $null;
  # O_RDWR | O_NOCTTY | O_NONBLOCK; F_SETFL
  sysopen($null, '/dev/null', 04402 | constant('O_NOFOLLOW')) && $is_null->($null) && fcntl($null, 4, 0)
    or pipe $null, my $writer or die "pipe: $!\n";
  call('dup3', fileno $null, fileno $_, 0) for @streams;
}

# Close-on-exec comes too late: the working directory, the program and its interpreter are looked up before that, and a path below
# /proc/self/fd would lead into a directory that an earlier step has opened (CVE-2024-21626). Only the report's pipe stays open.
# close_range needs Linux 5.9. Without it the loop covers twice what the 256 volumes of a pod can leave open.
sub close_descriptors {
  my $first = $report ? 1 + fileno $report : 3;
  try_call('close_range', $first, 0xffffffff, 0) and return;
  try_call('close', $_) for $first .. 1023;
}

# A program inherits the signals that are ignored. Node.js resets those up to 31 for its children, but Perl then ignores SIGFPE (8).
# The higher ones come from whatever started the cluster: `make` ignores 32 and 33, which only the system call itself can reset.
sub reset_ignored_signals { try_call('rt_sigaction', $_, "\0" x 32, 0, 8) for 8, 32 .. 64 }

# Makes `execute` read one byte of stdin after it has reported the start. On a terminal, Ctrl-D ends that read.
sub use_start_gate { $has_start_gate = 1 }

# The directory is entered only now: with more privileges, /proc/1/root could lead out of the container.
sub execute {
  my ($directory, $search_path, @argv) = @_;
  reopen_null();
  close_descriptors();
  chdir $directory or die "chdir to cwd (\"$directory\") failed: $!\n";
  my @candidates = $argv[0] =~ m{/} ? $argv[0] : map { "$_/$argv[0]" } grep { length } split /:/, $search_path;
  my ($program) = grep { -f && -x } @candidates;
  defined $program or fail(127, "\"$argv[0]\": executable file not found in the container\n");
  my @environment;
  push @environment, $ENV{ 'V' . @environment } while exists $ENV{ 'V' . @environment };
  reset_ignored_signals();
  syswrite $report, "\0" if $report;
  sysread STDIN, my $byte, 1 if $has_start_gate;
  try_call('execve', $program, pack('p*', @argv, undef), pack('p*', @environment, undef));
  print STDERR "exec $program: \l$!\n";
  exit 1;
}

sub fail {
  my ($code, $message) = @_;
  syswrite $report // \*STDERR, $message;
  exit $code;
}

umask 022;
while (my ($step, $count) = splice @ARGV, 0, 2) {
  eval { main->can($step)->(splice @ARGV, 0, $count); 1 } or fail(126, $@);
}
