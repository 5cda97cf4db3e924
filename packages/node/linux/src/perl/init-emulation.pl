# The init step that emulates users and file owners for a build step whose user namespace maps only one id. This process
# stays as PID 1 and traces the step. A seccomp filter selects the system calls, the kernel runs them, and the tracer
# corrects their results. It has no more privileges than the container's root, and does not emulate permission checks.
# See docs/internals/decisions/builds-emulate-owners.md.
#
# An owner is the text `UID:GID`. Files and directories have it in an extended attribute. Symlinks and FIFOs can't have
# one, so their owners are listed by path. Whatever has no recorded owner belongs to root.
my ($owner_attribute, $is_arm, $step_owner, $root_device, %listed_owners);
# Credentials by thread id. `uid` and `gid` hold the real, effective, saved and file system id.
my %credentials;
# The thread that is stopped, and its credentials.
my ($tracee, $ids);

sub trace { my ($request, $address, $data) = @_; try_call('ptrace', $request, $tracee + 0, $address // 0, $data // 0) }

# Fills a buffer from the kernel. `call` can't, because it copies its arguments.
sub read_tracee {
  my ($request, $address, $buffer) = ($_[0], $_[1], "\0" x $_[2]);
  syscall(syscall_number('ptrace'), $request, $tracee + 0, $address, $buffer);
  $buffer;
}

sub read_memory {
  my ($address, $length) = @_;
  my $bytes = "\0" x $length;
  vec($bytes, 0, 8) = 0;
  my $vectors = [pack('P Q', $bytes, $length), pack('Q2', $address, $length)];
  my $count = syscall(syscall_number('process_vm_readv'), $tracee + 0, $vectors->[0], 1, $vectors->[1], 1, 0);
  substr $bytes, 0, $count < 0 ? 0 : $count;
}

sub read_string { unpack 'Z*', read_memory($_[0], PATH_MAX) }

sub write_memory {
  my ($address, $bytes) = @_;
  try_call('process_vm_writev', $tracee + 0, pack('P Q', $bytes, length $bytes), 1, pack('Q2', $address, length $bytes), 1, 0);
}

sub set_result {
  my $registers = "\0" x ($is_arm ? 272 : 216);
  vec($registers, 0, 8) = 0;
  trace(PTRACE_GETREGSET, NT_PRSTATUS, pack 'P Q', $registers, length $registers) or return;
  # The result is in x0 on arm64, and in rax on x64.
  substr($registers, $is_arm ? 0 : 80, 8) = pack 'q', $_[0];
  trace(PTRACE_SETREGSET, NT_PRSTATUS, pack 'P Q', $registers, length $registers);
}

# Opens what a path means to the tracee, or returns undef. An empty path means the descriptor itself.
sub open_as_tracee {
  my ($descriptor, $path, $flags) = (unpack('l', pack 'L', $_[0]), $_[1], O_PATH | ($_[2] // 0));
  my $base = $descriptor == AT_FDCWD ? "/proc/$tracee/cwd" : "/proc/$tracee/fd/$descriptor";
  my $file;
  return sysopen($file, $base, O_PATH) ? $file : undef if $path eq '';
  my $root = readlink "/proc/$tracee/root" // return undef;
  $path =~ s{^/dev/fd/}{/proc/self/fd/};
  if ($path =~ s{^/proc/(?:thread-)?self/}{/proc/$tracee/} or $root eq '/') {
    return sysopen($file, $path =~ m{^/} ? $path : "$base/$path", $flags) ? $file : undef;
  }
  $path = substr(readlink $base, length $root) . "/$path" if $path !~ m{^/};
  sysopen(my $top, "/proc/$tracee/root", O_PATH) or return undef;
  my $how = pack 'Q3', $flags, 0, RESOLVE_IN_ROOT;
  my $opened = syscall(syscall_number('openat2'), fileno $top, "$path", $how, length $how);
  $opened >= 0 && open($file, '<&=', $opened) ? $file : undef;
}

sub open_argument { open_as_tracee($_[0], read_string($_[1]), $_[2] & AT_SYMLINK_NOFOLLOW ? O_NOFOLLOW : 0) }
sub descriptor_path { '/proc/self/fd/' . fileno $_[0] }

sub recorded_owner {
  my ($file, $value) = ($_[0], "\0" x 32);
  # Mounts such as /dev and secrets are not part of the image, and appear as the kernel reports them.
  my $default = (stat $file)[0] == $root_device ? '0:0' : $step_owner;
  return $listed_owners{ readlink descriptor_path($file) } // $default if !-f _ && !-d _;
  my $length = syscall(syscall_number('getxattr'), descriptor_path($file), $owner_attribute, $value, length $value);
  $length > 0 ? substr $value, 0, $length : $default;
}

sub record_owner {
  my ($file, $owner) = @_;
  return if !$file;
  my ($path, $is_in_image) = (descriptor_path($file), (stat $file)[0] == $root_device);
  # A cache mount's default owner is that of each step, so its files need a record even if they have that owner now.
  return if recorded_owner($file) eq $owner && ($is_in_image || !-f $file && !-d _);
  return $listed_owners{ readlink $path } = $owner if !-f _ && !-d _;
  try_call('setxattr', $path, $owner_attribute, "$owner", length $owner, 0) or !$is_in_image
    or die "failed to record the owner of ${\ readlink $path}: $!\n";
}

# Each `on_…` subroutine runs before a system call. It may return a subroutine that runs after the call with its result,
# and that calls `set_result` to replace it.

sub on_stat {
  my ($file, $address) = @_;
  my $owner = recorded_owner($file // return);
  $owner eq $step_owner ? undef : sub { write_memory($address, pack 'L2', split /:/, $owner) if $_[0] == 0 };
}

sub on_chown {
  my ($file, @wanted) = ($_[0] // return, map { $_ & UINT_MAX } @_[1, 2]);
  sub {
    # The kernel refuses an unmapped id with EINVAL, after it has found the file.
    return if $_[0] != 0 && $_[0] != -(EINVAL);
    my @old = split /:/, recorded_owner($file);
    my ($uid, $gid) = map { $wanted[$_] == UINT_MAX ? $old[$_] : $wanted[$_] } 0, 1;
    my $is_own = $old[0] == $ids->{uid}[3] && $uid == $old[0] && grep { $_ == $gid } $old[1], $ids->{gid}[3], @{ $ids->{groups} };
    return set_result(-(EPERM)) if $ids->{uid}[3] != 0 && !$is_own && grep { $_ != UINT_MAX } @wanted;
    # This copies the file to the upper directory and clears its setuid bit, as the refused call would have.
    try_call('fchownat', fileno $file, '', -1, -1, AT_EMPTY_PATH);
    record_owner($file, "$uid:$gid");
    set_result(0);
  };
}

sub owner_of_new_file {
  my ($directory) = @_;
  my $inherits = $directory && (stat $directory)[2] & S_ISGID;
  "$ids->{uid}[3]:" . ($inherits ? (split /:/, recorded_owner($directory))[1] : $ids->{gid}[3]);
}

sub open_parent { open_as_tracee($_[0], $_[1] =~ s{[^/]*/*\z}{.}r) }

sub on_create {
  my ($descriptor, $path) = ($_[0], read_string($_[1]));
  my $owner = owner_of_new_file(open_parent($descriptor, $path));
  sub { record_owner(open_as_tracee($descriptor, $path, O_NOFOLLOW), $owner) if $_[0] == 0 };
}

sub on_open {
  my ($descriptor, $path, $flags) = ($_[0], read_string($_[1]), $_[2]);
  my $existing = open_as_tracee($descriptor, $path);
  return if !($flags & __O_TMPFILE) && ($existing || !($flags & O_CREAT));
  my $owner = owner_of_new_file($existing // open_parent($descriptor, $path));
  $owner eq '0:0' && $step_owner eq '0:0' ? undef : sub { record_owner(open_as_tracee($_[0], ''), $owner) if $_[0] >= 0 };
}

# Gives the listed owners at and below one path to another. Entries of deleted paths stay until the path is used again.
sub on_new_name {
  my ($is_exchange, @names) = ($_[4], [@_[0, 1]], [@_[2, 3]]);
  my @moves = map { [$names[$_], $names[1 - $_]] } 0, $is_exchange ? 1 : ();
  for my $move (@moves) {
    my $file = open_argument(@{ $move->[0] }, AT_SYMLINK_NOFOLLOW) // return;
    next if -f $file;
    my $from = readlink descriptor_path($file);
    my @below = -d _ ? grep { !rindex $_, "$from/", 0 } keys %listed_owners : $from;
    $move->[2] = { map { substr($_, length $from) => $listed_owners{$_} // '0:0' } @below };
    $move->[3] = -d _;
  }
  @moves = grep { $_->[2] } @moves or return;
  sub {
    return if $_[0] != 0;
    for my $move (@moves) {
      my $to = readlink descriptor_path(open_argument(@{ $move->[1] }, AT_SYMLINK_NOFOLLOW) // next);
      delete @listed_owners{ grep { !rindex $_, "$to/", 0 } keys %listed_owners } if $move->[3];
      $listed_owners{"$to$_"} = $move->[2]{$_} for keys %{ $move->[2] };
    }
  };
}

# Programs such as `cp -a` copy extended attributes, which must not change the owner.
sub on_attribute_change {
  my ($file, $name) = ($_[0] // return, read_string($_[1]));
  my $owner = recorded_owner($file);
  $name eq $owner_attribute ? sub { record_owner($file, $owner) } : undef;
}

sub returning { my ($result) = @_; sub { set_result($result) } }
sub is_privileged { $ids->{uid}[1] == 0 || $ids->{keeps_capabilities} }

# Changes the real, effective and saved id. -1 leaves an id as it is.
sub on_set_ids {
  my ($kind, @wanted) = @_;
  my $old = $ids->{$kind};
  my @new = map { ($wanted[$_] & UINT_MAX) == UINT_MAX ? $old->[$_] : $wanted[$_] & UINT_MAX } 0 .. 2;
  for my $id (@new) { is_privileged() or grep { $_ == $id } @$old[0 .. 2] or return returning(-(EPERM)) }
  $ids->{$kind} = [@new, $new[1]];
  returning(0);
}

sub identity_handlers {
  my ($kind) = @_;
  (
    "get$kind" => sub { returning($ids->{$kind}[0]) },
    "gete$kind" => sub { returning($ids->{$kind}[1]) },
    "getres$kind" => sub { my @at = @_; sub { write_memory($at[$_], pack 'L', $ids->{$kind}[$_]) for 0 .. 2 } },
    "set$kind" => sub { on_set_ids($kind, is_privileged() ? ($_[0]) x 3 : (-1, $_[0], -1)) },
    "setre$kind" => sub { on_set_ids($kind, @_[0, 1], ($_[0] & UINT_MAX) == UINT_MAX ? -1 : $_[1]) },
    "setres$kind" => sub { on_set_ids($kind, @_) },
    "setfs$kind" => sub {
      my ($id, @old) = ($_[0] & UINT_MAX, @{ $ids->{$kind} });
      $ids->{$kind} = [@old[0 .. 2], $id] if $id != UINT_MAX && (is_privileged() || grep { $_ == $id } @old);
      returning($old[3]);
    },
  );
}

sub on_getgroups {
  my ($size, $address, @groups) = ($_[0] & UINT_MAX, $_[1], @{ $ids->{groups} });
  return returning(-(EINVAL)) if $size && $size < @groups;
  sub { write_memory($address, pack 'L*', @groups) if $size; set_result(scalar @groups) };
}

sub on_setgroups {
  my $count = $_[0] & UINT_MAX;
  return returning(-(EPERM)) if !is_privileged();
  return returning(-(EINVAL)) if $count > NGROUPS_MAX;
  $ids->{groups} = [$count ? unpack 'L*', read_memory($_[1], 4 * $count) : ()];
  returning(0);
}

sub syscall_handlers {
  my ($here, $link, $uid_offset) = (AT_FDCWD, AT_SYMLINK_NOFOLLOW, $is_arm ? 24 : 28);
  (
    stat => sub { on_stat(open_argument($here, $_[0]), $_[1] + $uid_offset) },
    lstat => sub { on_stat(open_argument($here, $_[0], $link), $_[1] + $uid_offset) },
    fstat => sub { on_stat(open_as_tracee($_[0], ''), $_[1] + $uid_offset) },
    newfstatat => sub { on_stat(open_argument(@_[0, 1, 3]), $_[2] + $uid_offset) },
    statx => sub { on_stat(open_argument(@_[0, 1, 2]), $_[4] + OFFSETOF_STATX_UID) },
    chown => sub { on_chown(open_argument($here, $_[0]), @_[1, 2]) },
    lchown => sub { on_chown(open_argument($here, $_[0], $link), @_[1, 2]) },
    fchown => sub { on_chown(open_as_tracee($_[0], ''), @_[1, 2]) },
    fchownat => sub { on_chown(open_argument(@_[0, 1, 4]), @_[2, 3]) },
    creat => sub { on_open($here, $_[0], O_CREAT) },
    open => sub { on_open($here, @_) },
    openat => \&on_open,
    openat2 => sub { on_open(@_[0, 1], unpack 'Q', read_memory($_[2], 8)) },
    (map { $_ => sub { on_create($here, $_[0]) }, "${_}at" => \&on_create } qw(mkdir mknod)),
    symlink => sub { on_create($here, $_[1]) },
    symlinkat => sub { on_create(@_[1, 2]) },
    (map { $_ => sub { on_new_name($here, $_[0], $here, $_[1]) }, "${_}at" => sub { on_new_name(@_[0 .. 3]) } } qw(link rename)),
    renameat2 => sub { on_new_name(@_[0 .. 3], $_[4] & RENAME_EXCHANGE) },
    (map {
      ("${_}xattr" => sub { on_attribute_change(open_argument($here, $_[0]), $_[1]) },
        "l${_}xattr" => sub { on_attribute_change(open_argument($here, $_[0], $link), $_[1]) },
        "f${_}xattr" => sub { on_attribute_change(open_as_tracee($_[0], ''), $_[1]) })
    } qw(set remove)),
    (map { identity_handlers($_) } qw(uid gid)),
    getgroups => \&on_getgroups,
    setgroups => \&on_setgroups,
    prctl => sub { $ids->{keeps_capabilities} = $_[1] && is_privileged() if $_[0] == PR_SET_KEEPCAPS; undef },
  );
}

# Applies the setuid and setgid bits of the program that the tracee has just executed.
sub after_execve {
  sysopen(my $program, "/proc/$tracee/exe", O_PATH) or return;
  my ($mode, $uid, $gid) = ((stat $program)[2], split /:/, recorded_owner($program));
  $ids->{uid} = [$ids->{uid}[0], ($mode & S_ISUID ? $uid : $ids->{uid}[1]) x 3];
  $ids->{gid} = [$ids->{gid}[0], ($mode & S_ISGID ? $gid : $ids->{gid}[1]) x 3];
  delete $ids->{keeps_capabilities};
}

# A new thread may stop before its creator reports it. The creator is then still stopped, with the credentials to inherit.
sub inherited_credentials {
  open(my $file, '<', "/proc/$tracee/status") or return { %$ids };
  my %status = map { /^(\w+):\s*(\d+)$/ } <$file>;
  +{ %{ $credentials{ $status{Tgid} == $tracee ? $status{PPid} : $status{Tgid} } // $ids } };
}

# Serves the tracees until the first one ends, and returns its wait status.
sub serve_tracees {
  my ($first, %handlers) = (shift, syscall_handlers());
  my %by_number = map { syscall_number($_) => $handlers{$_} } grep { exists $handlers{$_} } @_;
  my %after_call;
  while (1) {
    my $packed = pack 'i', 0;
    $tracee = syscall(syscall_number('wait4'), -1, $packed, __WALL, 0);
    $tracee > 0 or die "wait4: $!\n";
    my $status = unpack 'i', $packed;
    my ($signal, $event, $after) = ($status >> 8 & 0xff, $status >> 16, delete $after_call{$tracee});
    if (($status & 0xff) != 0x7f) {
      return $status if $tracee == $first;
      delete $credentials{$tracee};
      next;
    }
    $ids = $credentials{$tracee} //= inherited_credentials();
    if ($event == PTRACE_EVENT_SECCOMP) {
      my ($number, @arguments) = unpack 'x24 Q7', read_tracee(PTRACE_GET_SYSCALL_INFO, 88, 88);
      my $next = $by_number{$number} && $by_number{$number}->(@arguments);
      $after_call{$tracee} = $next if $next;
      trace($next ? PTRACE_SYSCALL : PTRACE_CONT);
    } elsif ($signal == (SIGTRAP | 0x80)) {
      $after->(unpack 'x24 q', read_tracee(PTRACE_GET_SYSCALL_INFO, 88, 88)) if $after;
      trace(PTRACE_CONT);
    } elsif ($event == PTRACE_EVENT_STOP) {
      trace($signal == SIGTRAP ? PTRACE_CONT : PTRACE_LISTEN);
    } elsif ($event == PTRACE_EVENT_EXEC) {
      after_execve();
      trace(PTRACE_CONT);
    } elsif ($event) {
      $credentials{ unpack 'Q', read_tracee(PTRACE_GETEVENTMSG, 0, 8) } //= { %$ids };
      trace(PTRACE_CONT);
    } else {
      trace(PTRACE_CONT, 0, $signal + 0);
    }
  }
}

# Runs the remaining steps in a traced child, and exits with its status. The file `$list` has the listed owners before
# and after the step, as paths and owners that each end with NUL.
sub continue_with_emulated_owners {
  (my $filter, $owner_attribute, my ($list, $architecture, $remedy, $calls, $uid, $gid, @groups)) = @_;
  ($is_arm, $step_owner, $root_device) = ($architecture eq 'arm64', "$uid:$gid", (stat '/')[0]);
  reopen_null();
  close_descriptors();
  chdir '/' or die "chdir: $!\n";
  socketpair(my $parent, my $child, AF_UNIX, SOCK_STREAM, 0) or die "socketpair: $!\n";
  $tracee = fork // die "fork: $!\n";
  if (!$tracee) {
    close $parent;
    call('prctl', PR_SET_DUMPABLE, 1, 0, 0, 0);
    syswrite $child, "\0";
    sysread $child, my $byte, 1 or exit 1;
    close $child;
    forbid_new_privileges();
    return load_filter($filter);
  }
  close $child;
  sysread $parent, my $byte, 1;
  my $options = PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACECLONE
    | PTRACE_O_TRACEEXEC | PTRACE_O_TRACESECCOMP;
  trace(PTRACE_SEIZE, 0, $options) or die "without subordinate ids, RUN needs ptrace, which is denied ($!): $remedy\n";
  open(my $file, '+<', $list) or die "$list: $!\n";
  %listed_owners = split /\0/, do { local $/; <$file> // '' };
  $ids = $credentials{$tracee} = { uid => [($uid) x 4], gid => [($gid) x 4], groups => \@groups };
  syswrite $parent, "\0";
  close $report;
  undef $report;
  $? = serve_tracees($tracee, split ' ', $calls);
  seek $file, 0, SEEK_SET and truncate $file, 0 and print({$file} map { "$_\0" } %listed_owners) and close $file
    or die "$list: $!\n";
  exit_as_child();
}
