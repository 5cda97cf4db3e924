# The init steps that turn this process into a container's program, and the loop that runs all steps. The package
# `runtime` chooses the steps (sandbox/init/init.ts).
# Arguments: for each step, its name, the number of its arguments, and those arguments.
#
# The script loads no module, and Perl's own libraries are mapped before the first step. So no code is loaded from the
# untrusted image until execve.
my (%syscall_numbers, $report, $has_start_gate);

sub define_syscalls { %syscall_numbers = (%syscall_numbers, @_) }
sub syscall_number { $syscall_numbers{ $_[0] } + 0 }

# Makes a system call by name, and returns true on success. Perl passes a string as a pointer, so callers must add `+ 0`
# to a number that comes from the command line.
sub try_call { my ($name, @arguments) = @_; syscall(syscall_number($name), @arguments) != -1 }
sub call { &try_call or die "$_[0]: $!\n" }

# Returns the flag that makes a clone of a mount include the mounts below it, unless the options have `norec`.
sub recursion_of { ($_[0] // '') =~ /norec/ ? 0 : AT_RECURSIVE }

sub statfs_of {
  my ($path, $result) = ($_[0], "\0" x SIZEOF_STATFS);
  syscall(syscall_number('statfs'), $path, $result) == 0 or die "statfs: $!\n";
  $result;
}

sub write_file {
  my ($path, $text) = @_;
  open(my $file, '>', $path) or return;
  syswrite $file, $text;
}

# Opens the descriptor on which the start or the failure is reported. Perl marks it close-on-exec, so the container's
# program does not inherit it.
sub report_to { open $report, '>&=', $_[0] or die "descriptor $_[0]: $!\n" }

# Sets the OOM score adjustment, and ignores a failure. Lowering the score needs CAP_SYS_RESOURCE on the host, and
# without that capability the container inherits the kubelet's score.
sub adjust_oom_score { write_file('/proc/self/oom_score_adj', $_[0]) }

# Clears the dumpable flag. Until execve, other processes of the pod can then neither trace this
# process nor open its files in /proc.
sub forbid_tracing { call('prctl', PR_SET_DUMPABLE, 0, 0, 0, 0) }

sub set_hostname { call('sethostname', "$_[0]", length $_[0]) }
sub start_session { call('setsid') }

# Replaces the inherited session keyring with a new one. ENOSYS and EPERM are
# ignored, because they mean that the container can't use keyrings either.
sub leave_keyring {
  try_call('keyctl', KEYCTL_JOIN_SESSION_KEYRING, 0) or $! == ENOSYS or $! == EPERM or die "keyctl: $!\n";
}

sub join_namespaces {
  my $host_root = join ':', (stat '/')[0, 1];
  my @namespaces = map { open(my $namespace, '<', $_) or die "$_: $!\n"; $namespace } @_;
  call('setns', fileno $_, 0) for @namespaces;
  join(':', (stat '/')[0, 1]) ne $host_root or die "the container is still starting\n";
}

# Joins a PID namespace. The argument is a descriptor of the namespace, and is closed afterwards.
sub join_pids {
  open(my $namespace, '<&=', $_[0]) or die "descriptor $_[0]: $!\n";
  call('setns', fileno $namespace, 0);
}

# Forks. Returns the child's pid in the parent, and 0 in the child. The parent forwards signals to the child.
sub fork_child {
  my $child = fork // die "fork: $!\n";
  if ($child) { $SIG{$_} = sub { kill $_[0], $child } for qw(HUP INT QUIT TERM USR1 USR2) }
  $child;
}

sub exit_as_child { exit($? & 127 ? 128 + ($? & 127) : $? >> 8) }

# Runs the remaining steps in a child process, because only children enter a PID namespace that was joined. The parent
# exits with the child's status.
sub continue_in_child {
  my $child = fork_child() or return start_session();
  waitpid $child, 0;
  exit_as_child();
}

# Enters a new user namespace in which this process has the given uid and gid. A user without
# subordinate ids has only one uid, but a new user namespace can map that uid to any number.
sub map_user {
  my ($uid, $gid) = @_;
  call('unshare', CLONE_NEWUSER);
  write_file("/proc/self/$_->[0]", $_->[1]) or die "$_->[0]: $!\n"
    for [setgroups => 'deny'], [uid_map => "$uid 0 1"], [gid_map => "$gid 0 1"];
}

# Loads a seccomp filter. Without no_new_privs this needs CAP_SYS_ADMIN, so the step runs
# before the capabilities are dropped.
sub load_filter {
  my $filter = pack 'H*', $_[0];
  call('seccomp', SECCOMP_SET_MODE_FILTER, 0, pack 'S x6 P', length($filter) / SIZEOF_SOCK_FILTER, $filter);
}

# Drops all capabilities except the given ones from the bounding set. EINVAL means that this
# kernel does not have the capability.
sub bound_capabilities {
  my $kept = $_[0] + 0;
  $kept >> $_ & 1 or try_call('prctl', PR_CAPBSET_DROP, $_, 0, 0, 0) or $! == EINVAL or die "prctl: $!\n" for 0 .. 63;
}

# Switches to the given uid, gid and supplementary groups. Because of PR_SET_KEEPCAPS, a non-root user keeps its
# capabilities until execve, as under runc.
sub set_user {
  my ($uid, $gid, @groups) = map { $_ + 0 } @_;
  call('prctl', PR_SET_KEEPCAPS, 1, 0, 0, 0);
  call('setgroups', scalar @groups, pack 'L*', @groups);
  call('setresgid', $gid, $gid, $gid);
  call('setresuid', $uid, $uid, $uid);
}

# Limits the effective and permitted capabilities to the given bit mask, and clears the inheritable ones. The kernel's
# structure has the effective, permitted and inheritable sets for the low 32 capabilities, and then the same for the
# high ones.
sub set_capabilities {
  my ($header, $sets) = (pack('L2', _LINUX_CAPABILITY_VERSION_3, 0), pack 'x[L6]');
  syscall(syscall_number('capget'), $header, $sets) == 0 or die "capget: $!\n";
  my (undef, $low, undef, undef, $high) = unpack 'L6', $sets;
  call('capset', $header, pack 'L6', map { ($_, $_, 0) } $low & $_[0], $high & $_[0] >> 32);
}

sub forbid_new_privileges { call('prctl', PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }

# Replaces the standard streams that are open on the host's /dev/null, because the container's root could use them to
# change that device's owner and mode. As under runc, they are reopened on the container's /dev/null, which is
# read-only. If a volume hides that device, they are connected to an empty pipe.
sub reopen_null {
  my $is_null = sub { -c $_[0] && (stat _)[6] == NULL_DEVICE };
  my @streams = grep { $is_null->($_) } \*STDIN, \*STDOUT, \*STDERR or return;
  my $null;
  # O_NONBLOCK keeps a FIFO at that path from blocking the open. F_SETFL then clears the flag.
  sysopen($null, '/dev/null', O_RDWR | O_NOCTTY | O_NONBLOCK | O_NOFOLLOW) && $is_null->($null)
    && fcntl($null, F_SETFL, 0) or pipe $null, my $writer or die "pipe: $!\n";
  call('dup3', fileno $null, fileno $_, 0) for @streams;
}

# Closes all descriptors except the standard streams and the report pipe. Close-on-exec would be too late, because the
# working directory, the program and its interpreter are resolved before it takes effect. A path below /proc/self/fd
# could then reach a host directory that an earlier step opened (CVE-2024-21626).
# close_range needs Linux 5.9. The fallback loop covers twice as many descriptors as the 256 volumes of a pod can leave
# open.
sub close_descriptors {
  my $first = $report ? 1 + fileno $report : 3;
  try_call('close_range', $first, UINT_MAX, 0) and return;
  try_call('close', $_) for $first .. 1023;
}

# Restores the default action of ignored signals, because the container's program would inherit them as ignored. Node.js
# resets the signals up to 31 for its children, but Perl then ignores SIGFPE. Higher signals may be ignored by the
# program that started the cluster: `make` ignores 32 and 33, which only the raw system call can reset.
sub reset_ignored_signals {
  try_call('rt_sigaction', $_, "\0" x KERNEL_SIGACTION_BYTES, 0, KERNEL_SIGSET_BYTES) for SIGFPE, __SIGRTMIN .. __SIGRTMAX;
}

# Makes `execute` wait for one byte on stdin after it has reported the start, and before it runs the program. On a
# terminal, Ctrl-D also ends the wait.
sub use_start_gate { $has_start_gate = 1 }

# Executes the container's program. The working directory is entered only now, after privileges are dropped, because
# with more privileges a path such as /proc/1/root could escape from the container.
sub execute {
  my ($directory, $search_path, @argv) = @_;
  reopen_null();
  close_descriptors();
  chdir $directory or die "chdir to cwd (\"$directory\") failed: $!\n";
  my @candidates = $argv[0] =~ m{/} ? $argv[0] : map { "$_/$argv[0]" } grep { length } split /:/, $search_path;
  my ($program) = grep { -f && -x } @candidates;
  fail(126, "exec: \"$argv[0]\": permission denied\n") if not defined $program and $argv[0] =~ m{/} and -e $argv[0];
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
