# The init steps that build a container's file system in ./root and make it the root directory.
#
# The image is untrusted, and another container of the pod can swap a symlink into a volume at any moment
# (CVE-2017-1002101, CVE-2021-30465). So mount sources and mount points are opened once, and then accessed only through
# their descriptors.

# Calls mount(2), and returns true on success. Arguments: source, target, type, and comma-separated options. Options
# that are not mount flags are passed to the file system as data.
sub try_mount {
  my ($source, $target, $type, $options) = @_;
  my %flag = (ro => MS_RDONLY, nosuid => MS_NOSUID, nodev => MS_NODEV, noexec => MS_NOEXEC, remount => MS_REMOUNT,
    bind => MS_BIND, move => MS_MOVE, rbind => MS_REC | MS_BIND, rprivate => MS_REC | MS_PRIVATE,
    rslave => MS_REC | MS_SLAVE, strictatime => MS_STRICTATIME);
  my ($flags, @data) = 0;
  $flag{$_} ? ($flags |= $flag{$_}) : push @data, $_ for split /,/, $options;
  try_call('mount', "$source", "$target", "$type", $flags, join ',', @data);
}

sub must_mount { &try_mount or die 'failed to mount ' . (readlink $_[0] // $_[0]) . " ($_[3]): $!\n" }

sub flags_of {
  my $flags = unpack 'x' . OFFSETOF_STATFS_FLAGS . ' Q', statfs_of($_[0]);
  my @known = ([ro => ST_RDONLY], [nosuid => ST_NOSUID], [nodev => ST_NODEV], [noexec => ST_NOEXEC]);
  map { $flags & $_->[1] ? $_->[0] : () } @known;
}

# Adds flags to a mount by remounting it. The mount keeps its existing flags, which a user namespace could not clear
# anyway.
sub restrict {
  my ($target, $options) = @_;
  must_mount('', $target, '', join ',', 'remount', 'bind', flags_of($target), $options || ());
}

# Clears the nodev flag of a mount. Only the host's root may clear a mount flag.
sub allow_devices { must_mount('', $_[0], '', join ',', 'remount', 'bind', grep { $_ ne 'nodev' } flags_of($_[0])) }

sub path_of { '/proc/self/fd/' . fileno $_[0] }

# Opens a path with O_PATH and the given flags. Returns the handle, or nothing on failure.
sub open_path {
  my ($path, $flags) = @_;
  sysopen(my $handle, $path, O_PATH | $flags) or return;
  $handle;
}

# Opens a path in the container, and creates its missing components. Symlinks are resolved as if ./root were the root
# directory.
sub open_in_root {
  my ($path, $is_file) = @_;
  my ($links, @rest) = (0, split m{/}, $path);
  my @opened = open_path('root', 0);
  while (defined(my $name = shift @rest)) {
    next if $name eq '' || $name eq '.';
    if ($name eq '..') { pop @opened if @opened > 1; next }
    my $entry = path_of($opened[-1]) . "/$name";
    if (defined(my $link = readlink $entry)) {
      ++$links <= 40 or die "too many levels of symbolic links in $path\n";
      splice @opened, 1 if $link =~ m{^/};
      unshift @rest, split m{/}, $link;
      next;
    }
    # Neither an open with O_EXCL nor mkdir follows a symlink. EEXIST means that another container created the entry
    # first.
    lstat $entry or ($is_file && !@rest ? sysopen my $file, $entry, O_CREAT | O_EXCL, 0644 : mkdir $entry)
      or $! == EEXIST or die "failed to create $path: $!\n";
    push @opened, open_path($entry, O_NOFOLLOW) // die "failed to open $path: $!\n";
    ((stat $opened[-1])[2] & S_IFMT) != S_IFLNK or die "the mount point $path was replaced by a symlink\n";
  }
  $opened[-1];
}

sub make_directory { open_in_root($_[0]) }
sub make_link { symlink $_[1], "root$_[0]" or die "failed to create $_[0]: $!\n" }

# Returns true if the image should be copied instead of mounted as an overlay. On a file system without extended
# attributes, an overlay can be mounted, but can't remove or replace a directory of the image. A copy
# is better then, unless the file system is noexec, or a container has already written files to the overlay that the
# copy would hide.
sub is_copy_better {
  opendir my $upper, 'upper' or return 0;
  return 0 if grep { $_ ne '.' && $_ ne '..' } readdir $upper;
  !try_call('getxattr', 'upper', 'user.overlay.opaque', 0, 0) && $! == EOPNOTSUPP
    && !grep { $_ eq 'noexec' } flags_of('upper');
}

# Changes to a directory and mounts the container's root file system at its ./root. Mounts an overlay if overlay options
# are given and the overlay works. Otherwise runs the given command, which copies the image to ./root.
sub mount_root {
  my ($directory, $overlay, @copy) = @_;
  chdir $directory or die "$directory: $!\n";
  return if length $overlay && !is_copy_better() && try_mount('overlay', 'root', 'overlay', "nodev,$overlay");
  if (@copy) {
    open(my $copying, '-|', @copy) or die "$copy[0]: $!\n";
    my $output = join '', <$copying>;
    close $copying or die "failed to copy the image: $output\n";
  }
  must_mount('root', 'root', '', $_) for 'bind', 'rprivate';
  restrict('root', 'nodev');
}

# Like mount_root, but for a writable layer that outlives the container. If the image must be copied, it is copied into
# that layer, and only on the first start.
sub mount_kept_root {
  my ($directory, $overlay, $layer, @copy) = @_;
  chdir $directory or die "$directory: $!\n";
  my $is_copied = -e "$layer/copied";
  return if !$is_copied && length $overlay && !is_copy_better() && try_mount('overlay', 'root', 'overlay', "nodev,$overlay");
  mkdir "$layer/root" or $! == EEXIST or die "failed to create $layer/root: $!\n";
  must_mount("$layer/root", 'root', '', 'bind');
  mount_root('.', '', $is_copied ? () : @copy);
  open my $mark, '>', "$layer/copied" or die "failed to create $layer/copied: $!\n";
}

sub mount_overlay {
  my ($directory, $overlay) = @_;
  chdir $directory or die "$directory: $!\n";
  try_mount('overlay', 'root', 'overlay', "nodev,$overlay")
    or die "failed to mount overlayfs ($!): it needs Linux 5.11, and an image store on a file system such as ext4\n";
}

# Replaces ./root with one of its subdirectories. With RESOLVE_BENEATH, openat2 resolves no path on the host, and
# fails with EXDEV if the path escapes from ./root.
sub narrow_root {
  my ($path) = @_;
  my $whole = open_path('root', 0);
  my $how = pack 'Q3', O_PATH | O_CLOEXEC, 0, RESOLVE_BENEATH;
  my $part = syscall(syscall_number('openat2'), fileno $whole, my $within = "./$path/.", $how, length $how);
  $part != -1 or die $! == EXDEV ? "the path $path escapes the volume through a symlink\n"
    : "the image of a volume has no directory $path: $!\n";
  must_mount("/proc/self/fd/$part", 'root', '', 'bind');
}

# Mounts a new file system at a path in the container. The path must not be a symlink, because an image whose /proc is a
# symlink could defeat the mounts that mask sensitive paths (CVE-2023-28642).
sub mount_new {
  my ($source, $path, $type, $options) = @_;
  die "$path must not be a symlink\n" if -l "root$path";
  mount_in_root($source, $path, $type, $options);
}

sub mount_in_root {
  my ($source, $path, $type, $options) = @_;
  my $target = open_in_root($path);
  must_mount($source, path_of($target), $type, $options);
}

# Mounts /proc for a PID namespace that this process has joined. A child does the mount, because only children enter the
# joined namespace. Other containers in that namespace can read the child's /proc/PID/mountinfo. That file lists no
# mounts outside a process's root, so the child is forked inside a chroot.
sub mount_joined_proc {
  my ($options) = @_;
  die "/proc must not be a symlink\n" if -l 'root/proc';
  make_directory('/proc');
  opendir my $top, '/' and opendir my $previous, '.' or die "opendir: $!\n";
  chroot 'root' or die "chroot: $!\n";
  my $child = fork // die "fork: $!\n";
  $child or exit(try_mount('proc', '/proc', 'proc', $options) ? 0 : $!);
  waitpid $child, 0;
  if ($?) { $! = $? >> 8; die "failed to mount /proc: $!\n" }
  chdir $top and chroot '.' and chdir $previous or die "chroot: $!\n";
}

# Mounts /sys. A user namespace may mount a new sysfs only if no other mount hides a part of the host's sysfs. If the
# mount is denied, the host's /sys is bind-mounted instead, as runc does.
sub mount_sysfs {
  my ($options) = @_;
  eval { mount_new('sysfs', '/sys', 'sysfs', $options); 1 } or $! == EPERM ? mount_bind('/sys', '/sys', $options) : die $@;
}

# Makes this container's /sys writable. The containers of a pod share one sysfs superblock, which is read-only if the
# first mount was. The other containers' mounts stay read-only, because each has its own read-only flag.
sub make_sysfs_writable { must_mount('', 'root/sys', '', "remount,$_[0]") }

# Opens a mount source, whose path must contain no symlinks. Returns the handle, and the staging point for its file
# type.
sub open_source {
  my ($source) = @_;
  my $opened = open_path($source, 0);
  # Both failures have the same message. Otherwise the message would reveal whether a symlink's target exists on the
  # host.
  $opened && readlink(path_of($opened)) eq $source
    or die "failed to mount $source: it was replaced by a symlink, or can't be opened\n";
  ($opened, -d $opened ? 'stage' : 'stage-file');
}

# Adds `nodev` or `ro` to all mounts below a directory, such as the host's /dev in a volume of the host's root directory.
# Before Linux 5.12, which added mount_setattr, each mount is remounted separately.
sub restrict_submounts {
  my ($stage, $flag) = @_;
  my $attributes = pack 'Q4', $flag eq 'ro' ? MOUNT_ATTR_RDONLY : MOUNT_ATTR_NODEV, 0, 0, 0;
  return if !-d $stage || try_call('mount_setattr', AT_FDCWD, "$stage", AT_RECURSIVE, $attributes, length $attributes);
  my $top = readlink path_of(my $opened = open_path($stage, 0));
  open my $table, '<', '/proc/self/mountinfo' or die "/proc/self/mountinfo: $!\n";
  my @points = map { (split / /)[4] =~ s/\\(\d{3})/chr oct $1/ger } grep { (split / /)[5] !~ /\b$flag\b/ } <$table>;
  # A mount that is hidden under another mount is unreachable, so it is skipped. Its path is either missing or not a
  # mount point (EINVAL).
  for my $point (grep { index($_, "$top/") == 0 && -e } @points) {
    eval { restrict($point, $flag); 1 } or $! == EINVAL or die $@;
  }
}

# Sets a volume's mount flags at the staging point, which no container can reach, and then moves the mount to its path
# in the container. Besides mount flags, the options are `idmap`, `rro` (the mounts below are read-only too) and
# `norec` (they are left out).
sub leave_stage {
  my ($stage, $source, $path, $options) = @_;
  restrict($stage, $options =~ s/,?(?:idmap|rro|norec)//gr);
  restrict_submounts($stage, 'nodev') if $options =~ /nodev/;
  restrict_submounts($stage, 'ro') if $options =~ /rro/;
  my $target = open_in_root($path, !-d $stage);
  try_mount($stage, path_of($target), '', 'move') or die "failed to mount $source at $path: $!\n";
}

sub mount_bind {
  my ($source, $path, $options, $propagates) = @_;
  my ($opened, $stage) = open_source($source);
  if ($options =~ /idmap/) { mount_mapped(path_of($opened), $stage, $source, $options) }
  elsif ($options !~ /norec/) { must_mount(path_of($opened), $stage, '', 'rbind') }
  elsif (!try_mount(path_of($opened), $stage, '', 'bind')) {
    die "failed to mount $source without the mounts below it ($!): only root may uncover what they hide\n";
  }
  must_mount('', $stage, '', 'rprivate') unless $propagates;
  leave_stage($stage, $source, $path, $options);
}

# Copies a device node of the host into the container's own /dev, where the path contains no symlinks. If the host is
# itself a container, mknod may fail with EPERM, and the node is bind-mounted instead. A device that has been
# unplugged is skipped.
sub copy_device {
  my ($path) = @_;
  my ($mode, $uid, $gid, $number) = (stat $path)[2, 4, 5, 6];
  defined $mode or return;
  make_directory($path =~ s{/[^/]*\z}{}r);
  try_call('mknodat', AT_FDCWD, "root$path", $mode, $number + 0)
    or return $! == EPERM ? mount_bind($path, $path, '') : die "failed to create $path: $!\n";
  chown $uid, $gid, "root$path" and chmod $mode & 07777, "root$path" or die "failed to set the owner of $path: $!\n";
}

sub copy_devices { copy_device($_) for @_ }

# The handle of the host's mount namespace. Perl marks its descriptor close-on-exec, so the container does not inherit
# it.
my $machine;
sub hold_machine_mounts { open $machine, '<&=', $_[0] or die "descriptor $_[0]: $!\n" }

# Mounts a volume by cloning it from the host's mount namespace. The current namespace can't be the source, because it
# has its own /run and /proc, and its mounts do not propagate back to the host. The last argument is the propagation
# type. Without that argument, the volume stays in the peer group of the host's mount.
sub mount_from_machine {
  my ($source, $path, $options, $propagation) = @_;
  my ($here, $empty) = (open_path('.', 0), '');
  open(my $own, '<', '/proc/self/ns/mnt') or die "/proc/self/ns/mnt: $!\n";
  call('setns', fileno $machine, 0);
  # The volume is cloned from a copy of the host's mount namespace. The copy omits bind mounts of mount
  # namespace files, which snapd keeps in /run, and which could not be attached in the container's namespace.
  call('unshare', CLONE_NEWNS);
  my ($opened, $stage) = open_source($source);
  my $flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH | recursion_of($options);
  my $tree = syscall(syscall_number('open_tree'), fileno $opened, $empty, $flags);
  $tree >= 0 or die "failed to clone the mount at $source: $!\n";
  map_tree($tree, $source) if $options =~ /idmap/;
  call('setns', fileno $own, 0);
  chdir path_of($here) or die "chdir: $!\n";
  call('move_mount', $tree, '', fileno $here, $stage, MOVE_MOUNT_F_EMPTY_PATH);
  must_mount('', $stage, '', $propagation) if $propagation;
  leave_stage($stage, $source, $path, $options);
}

sub make_read_only {
  my ($path) = @_;
  must_mount("root$path", "root$path", '', 'rbind');
  restrict("root$path", 'ro');
}

# Makes ./root the root directory. pivot_root stacks the host's root on top of the new root, and umount2 with MNT_DETACH
# then removes the host's root.
sub enter_root {
  chdir 'root' or die "root: $!\n";
  call('pivot_root', '.', '.');
  call('umount2', '.', MNT_DETACH);
  chdir '/';
}
