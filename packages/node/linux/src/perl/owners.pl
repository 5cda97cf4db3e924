# Counts, removes or changes the owner of files, depending on who owns them. The script runs as root in the cluster's
# user namespace (see kept-ids.ts and subordinate-files.ts).
# Arguments: the name of an action, and the action's arguments.
#
# A container may replace any directory entry with a symlink at any moment. So each file is opened once, without
# following symlinks, and is then accessed only through its descriptor. Directory walks never cross into another mount.
my $action = shift;

# The overflow id. Besides being a valid id, it is what the kernel reports for owners that the user namespace does not
# map, such as the host's root.
my $overflow_id = 65534;

# The directories that walks must skip, keyed by device and inode.
my %skipped;

# Opens a path with O_PATH, without following a symlink. Returns the handle, or nothing on failure.
sub pin { sysopen(my $file, $_[0], O_PATH | O_NOFOLLOW) or return; $file }
sub path_of { '/proc/self/fd/' . fileno $_[0] }

sub mount_of {
  open my $info, '<', '/proc/self/fdinfo/' . fileno $_[0] or die "failed to read /proc/self/fdinfo: $!\n";
  (map { /^mnt_id:\s*(\d+)/ } <$info>)[0];
}

# Calls $visit for each file in a tree. A directory is visited after its entries. $shown is the path to use in error
# messages.
sub walk {
  my ($entry, $shown, $mount, $visit) = @_;
  my $handle = pin($entry) or return $! == ENOENT || die "failed to open $shown: $!\n";
  my ($device, $inode, $mode, $uid, $gid, $size, $modified) = (stat $handle)[0, 1, 2, 4, 5, 7, 9];
  my $file = { entry => $entry, pinned => path_of($handle), shown => $shown, mode => $mode & 07777, uid => $uid, gid => $gid,
    key => "$inode:$size:$modified", is_directory => ($mode & S_IFMT) == S_IFDIR, is_link => ($mode & S_IFMT) == S_IFLNK };
  if ($file->{is_directory}) {
    return if $skipped{"$device:$inode"} || mount_of($handle) != $mount;
    # EACCES is not an error here. It means that the directory belongs to another user of the host, because this
    # namespace's root can list all other directories.
    opendir my $directory, "$file->{pinned}/." or return $! == EACCES || die "failed to list $shown: $!\n";
    my @names = grep { $_ ne '.' && $_ ne '..' } readdir $directory;
    closedir $directory;
    walk("$file->{pinned}/$_", "$shown/$_", $mount, $visit) for @names;
  }
  $visit->($file);
}

# Returns true if the file's owner is a subordinate id. If the owner appears as the overflow id, a chmod or chown that
# changes nothing serves as a test, because the kernel allows it only if the namespace maps the owner.
sub is_subordinate {
  my ($file) = @_;
  return $file->{uid} != 0 if $file->{uid} != $overflow_id;
  $file->{is_link} ? chown($overflow_id, -1, $file->{pinned}) : chmod($file->{mode}, $file->{pinned});
}

# Visits the files that subordinate ids own. Prints the number of those files, and then the number of all other files.
sub walk_subordinate {
  my ($visit, $path, $only_uid, @protected) = @_;
  $skipped{ join ':', (stat)[0, 1] } = 1 for grep { -d } @protected;
  my ($parent_path, $name) = $path =~ m{\A(.*)/([^/]+)\z}s;
  my $parent = pin("$parent_path/.") or die "failed to open $parent_path: $!\n";
  readlink(path_of($parent)) eq ($parent_path || '/') or die "a directory of $path was replaced by a symlink\n";
  my $entry = path_of($parent) . "/$name";
  my $top = pin($entry) or die "failed to open $path: $!\n";
  my ($matching, $others) = (0, 0);
  walk($entry, $path, mount_of($top), sub {
    my ($file) = @_;
    return $others++ if (length $only_uid && $file->{uid} != $only_uid) || !is_subordinate($file);
    $visit->($file) ? $matching++ : $others++;
  });
  print "$matching $others\n";
}

# Changes a file's owner and group. The namespace's root cannot change a file whose group is unmapped, which can happen
# in a setgid directory. In that case the group is first replaced with the permissions of the file's owner.
sub change_owner {
  my ($file, $uid, $gid) = @_;
  return 1 if chown $uid, $gid, $file->{pinned};
  if ($file->{gid} == $overflow_id) { local $> = $file->{uid}; chown -1, 0, $file->{pinned} }
  chown $uid, $gid, $file->{pinned} or die "failed to change the owner of $file->{shown}: $!\n";
}

sub give_to_user { change_owner($_[0], 0, 0) }

# Removes a file or directory, and returns 1 if it no longer exists. If a directory still contains other files, the user
# who runs the cluster becomes its owner, because that user could not remove those files otherwise.
sub remove_file {
  my ($file) = @_;
  return 1 if ($file->{is_directory} ? rmdir $file->{entry} : unlink $file->{entry}) || $! == ENOENT;
  $! == ENOTEMPTY or die "failed to remove $file->{shown}: $!\n";
  give_to_user($file);
  0;
}

sub count_subordinate { walk_subordinate(sub { 1 }, @_) }
sub remove_subordinate { walk_subordinate(\&remove_file, @_) }
sub chown_subordinate { walk_subordinate(\&give_to_user, @_) }

sub flush { system('sync', @_) == 0 or die "failed to write $_[-1] to the disk\n" }

# The system call numbers of getxattr and setxattr.
my ($getxattr, $setxattr);

# Returns the value of a file's extended attribute, or an empty string if the attribute is missing or unsupported.
sub read_attribute {
  my ($path, $name) = ($_[0]{pinned}, $_[1]);
  my $size = syscall($getxattr, $path, $name, 0, 0);
  return '' if $size <= 0;
  my $value = "\0" x $size;
  $size = syscall($getxattr, $path, $name, $value, $size);
  $size >= 0 ? substr $value, 0, $size : die "failed to read $name of $_[0]{shown}: $!\n";
}

sub write_attribute {
  my ($path, $name, $value) = ($_[0]{pinned}, @_[1, 2]);
  syscall($setxattr, $path, $name, $value, length $value, 0) == 0 or die "failed to set $name of $_[0]{shown}: $!\n";
}

# Returns the names and new values of the file's ACLs that mention the uid or gid to be replaced. An ACL is encoded as a
# version, followed by a tag, permissions and an id for each entry. An ACL that mentions an unmapped user or group can't
# be written from this namespace, so it is left unchanged.
sub replaced_acls {
  my ($file, $from_uid, $to_uid, $from_gid, $to_gid) = @_;
  my %replacements = (ACL_USER, { $from_uid => $to_uid }, ACL_GROUP, { $from_gid => $to_gid });
  my %acls;
  for my $name ('system.posix_acl_access', $file->{is_directory} ? 'system.posix_acl_default' : ()) {
    my $old = read_attribute($file, $name);
    my ($version, @entries) = unpack 'a4 (a8)*', $old;
    my @named = grep { $replacements{ $_->[0] } } @entries = map { [unpack 'v v V'] } @entries;
    next if !@named || grep { $_->[2] == ACL_UNDEFINED_ID } @named;
    $_->[2] = $replacements{ $_->[0] }{ $_->[2] } // $_->[2] for @named;
    my $new = join '', $version, map { pack 'v v V', @$_ } @entries;
    $acls{$name} = $new if $new ne $old;
  }
  %acls;
}

sub append_to { syswrite($_[0]{handle}, $_[1]) == length $_[1] or die "failed to write $_[0]{path}: $!\n"; flush($_[0]{path}) }

sub read_record {
  my ($handle) = $_[0]{handle};
  sysseek $handle, 0, SEEK_SET;
  defined sysread $handle, my $text, -s $handle or die "failed to read $_[0]{path}: $!\n";
  $text;
}

# Replaces one uid and one gid throughout a tree, and returns when the changes are on the disk. The call is idempotent.
# Changing a file's owner clears its setuid and setgid bits and its capabilities, so those are first saved in the record
# file, and restored after the change.
sub replace_ids {
  my ($directory, $record, @ids) = @_;
  my ($from_uid, $to_uid, $from_gid, $to_gid) = @ids;
  my %saved = (read_record($record) =~ s/.*\+//sr) =~ /^(\S+) (\d+ [0-9a-f]*);/mg;
  my $top = pin("$directory/.") or die "failed to open $directory: $!\n";
  my $count = 0;
  walk(path_of($top) . '/.', $directory, mount_of($top), sub {
    my ($file) = @_;
    $count++;
    my ($uid, $gid) = ($file->{uid} == $from_uid ? $to_uid : -1, $file->{gid} == $from_gid ? $to_gid : -1);
    my $changes_owner = $uid != -1 || $gid != -1;
    my %acls = $file->{is_link} ? () : replaced_acls($file, @ids);
    return if !$changes_owner && !%acls && !$saved{ $file->{key} };
    return if $file->{uid} == $overflow_id && !is_subordinate($file);
    if ($changes_owner && !$file->{is_link} && !$file->{is_directory} && !$saved{ $file->{key} }) {
      my $capabilities = unpack 'H*', read_attribute($file, 'security.capability');
      if ($file->{mode} & (S_ISUID | S_ISGID) || length $capabilities) {
        $saved{ $file->{key} } = "$file->{mode} $capabilities";
        append_to($record, "\n$file->{key} $saved{ $file->{key} };");
      }
    }
    change_owner($file, $uid, $gid) if $changes_owner;
    write_attribute($file, $_, $acls{$_}) for keys %acls;
    my ($mode, $hex) = split / /, $saved{ $file->{key} } // "$file->{mode} ", 2;
    chmod $mode, $file->{pinned} if $mode & (S_ISUID | S_ISGID);
    my $capabilities = pack 'H*', $hex;
    return if !length $capabilities || read_attribute($file, 'security.capability') eq $capabilities;
    write_attribute($file, 'security.capability', $capabilities);
  });
  flush($count > 1 ? '-f' : (), $directory);
}

# Undoes the failed step of an id exchange and all earlier steps, and leaves the record file empty. If the script
# crashes meanwhile, the record looks like that of an exchange which was interrupted in the step that was being undone.
sub undo_steps {
  my ($directory, $record, @steps) = @_;
  for my $step (reverse @steps) {
    replace_ids($directory, $record, @$step[1, 0, 3, 2]);
    my $last_step_end = rindex read_record($record), '+';
    truncate $record->{handle}, $last_step_end < 0 ? 0 : $last_step_end or die "failed to write $record->{path}: $!\n";
    flush($record->{path});
  }
}

# Swaps id 0 with another id in the owners and groups of a tree. A swap is not idempotent, so it is done in three
# idempotent steps that go through a spare id. If a file can't be changed, all files get their former owners back, and
# the reason is printed.
#
# A record file tracks the progress. Its first line contains the ids, and a plus sign is appended for each step whose
# changes are on the disk. Each plus sign is preceded by the modes and capabilities that its step saved.
sub exchange_ids {
  my ($directory, $record_path, $ids, @calls) = @_;
  ($getxattr, $setxattr) = map { 0 + $_ } @calls;
  open my $handle, '+>>', $record_path or die "failed to open $record_path: $!\n";
  flock $handle, LOCK_EX or die "failed to lock $record_path: $!\n";
  my $record = { handle => $handle, path => $record_path };
  my $text = read_record($record);
  if ($text !~ /\A\d+ \d+ \d+ \d+\n/) {
    truncate $handle, 0;
    append_to($record, $text = "$ids\n");
    flush($record_path =~ s{/[^/]*\z}{}r, "$directory/..");
  }
  my (undef, $uid, undef, $gid) = split ' ', $text;
  my ($spare_uid, $spare_gid) = map { $_ == 65531 ? 65530 : 65531 } $uid, $gid;
  my @steps = ([0, $spare_uid, 0, $spare_gid], [$uid, 0, $gid, 0], [$spare_uid, $uid, $spare_gid, $gid]);
  my $done = $text =~ tr/+//;
  for my $index ($done .. 2) {
    if (!eval { replace_ids($directory, $record, @{ $steps[$index] }); 1 }) {
      my $refusal = $@;
      undo_steps($directory, $record, @steps[0 .. $index]);
      return print $refusal;
    }
    append_to($record, '+');
  }
}

eval { main->can($action)->(@ARGV); 1 } or print STDERR $@ and exit 1;
