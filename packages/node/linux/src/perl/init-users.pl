# The init steps that give a container a user namespace that is nested in the cluster's user namespace (see pod-users.ts
# in the package `runtime`).
my $users;

# Creates a user namespace and bind-mounts it on a file, unless a namespace is already mounted there. If a network name
# is given, also creates a network namespace that the new user namespace owns. If a uid is given, that user creates them.
sub create_users {
  my ($file, $uid_map, $gid_map, $network, $owner) = @_;
  open(my $point, '>>', $file) or -e $file or die "$file: $!\n";
  return if unpack('Q', statfs_of($file)) == NSFS_MAGIC;
  pipe my $from_child, my $to_parent and pipe my $from_parent, my $to_child or die "pipe: $!\n";
  my $child = fork // die "fork: $!\n";
  if (!$child) {
    close $to_child;
    call('setresuid', (0 + $owner) x 3) if $owner;
    # The child unshares CLONE_NEWUSER first, and CLONE_NEWNET only after its ids are mapped. The network's files in
    # /proc and /sys are then owned by the root user of the new namespace.
    for my $kind (CLONE_NEWUSER, length $network ? CLONE_NEWNET : ()) {
      call('unshare', $kind);
      syswrite $to_parent, '.';
      sysread $from_parent, my $byte, 1 or last;
    }
    exit;
  }
  close $to_parent;
  my $await_child = sub { sysread $from_child, my $byte, 1 or die "failed to create the namespaces of the pod\n" };
  $await_child->();
  write_file("/proc/$child/$_->[0]", $_->[1]) or die "$_->[0]: $!\n" for [uid_map => $uid_map], [gid_map => $gid_map];
  call('mount', "/proc/$child/ns/user", $file, 0, MS_BIND, 0);
  if (length $network) {
    syswrite $to_child, '.';
    $await_child->();
    system(qw(ip netns attach), $network, $child) == 0 or die "failed to create the network of the pod\n";
  }
  close $to_child;
  waitpid $child, 0;
}

# Opens the user namespace for later steps. Perl marks the descriptor close-on-exec, so the container does not inherit
# it.
sub hold_users { open $users, '<', $_[0] or die "$_[0]: $!\n" }

# Makes a detached mount idmapped, so that a file with owner N on the disk has owner N in the pod's user namespace.
sub map_tree {
  my ($tree, $source) = @_;
  my $attributes = pack 'Q4', MOUNT_ATTR_IDMAP, 0, 0, fileno $users;
  try_call('mount_setattr', $tree, '', AT_EMPTY_PATH, $attributes, length $attributes)
    or die "the file system of $source does not support idmapped mounts ($!), which hostUsers: false needs\n";
}

# Mounts an idmapped clone of a path at the target.
sub mount_mapped {
  my ($path, $target, $source, $options) = @_;
  my $flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | recursion_of($options);
  my $tree = syscall(syscall_number('open_tree'), AT_FDCWD, "$path", $flags);
  $tree >= 0 or die "failed to clone the mount at $source: $!\n";
  map_tree($tree, $source);
  call('move_mount', $tree, '', AT_FDCWD, "$target", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_SYMLINKS);
  call('close', $tree);
}

sub map_directories { mount_mapped($_, $_, $_) for @_ }

# Sets the uid and gid with which this process creates files, because only a mapped user can create files on an idmapped
# mount. PR_SET_SECUREBITS with SECBIT_NO_SETUID_FIXUP lets the process keep its capabilities.
sub create_files_as {
  call('prctl', PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0);
  call('setfsuid', $_[0] + 0);
  call('setfsgid', $_[1] + 0);
}

sub set_owner {
  my ($uid, $gid, $path) = @_;
  chown $uid, $gid, $path or die "failed to set the owner of $path: $!\n";
}

# Enters the pod's user namespace, which also resets the secure bits. The kernel rejects the call if this process is
# already in that namespace.
sub enter_users { call('setns', fileno $users, CLONE_NEWUSER) }

# Creates new mount and UTS namespaces, because a container's capabilities apply only to
# namespaces that its user namespace owns.
sub own_namespaces { call('unshare', CLONE_NEWNS | CLONE_NEWUTS) }
