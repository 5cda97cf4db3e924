# Changes or removes files by their owner, as root in the cluster's user namespace (see kept-ids.ts and subordinate-files.ts).
# Arguments: the value of O_NOFOLLOW, the name of an action, and the action's arguments.
#
# A container may replace any entry with a symlink at any moment. So each file is opened once, without following a link, and is then
# named by its descriptor. No walk enters another mount.
my ($no_follow, $action) = splice @ARGV, 0, 2;
my ($ENOENT, $EACCES, $ENOTEMPTY) = (2, 13, 39);

# The kernel also shows this id for owners that the namespace does not map, such as the machine's root.
my $overflow_id = 65534;

# Directories that are left alone, by device and inode.
my %skipped;

# O_PATH
sub pin { sysopen(my $file, $_[0], 0x200000 | $no_follow) or return; $file }
sub path_of { '/proc/self/fd/' . fileno $_[0] }

sub mount_of {
  open my $info, '<', '/proc/self/fdinfo/' . fileno $_[0] or die "failed to read /proc/self/fdinfo: $!\n";
  (map { /^mnt_id:\s*(\d+)/ } <$info>)[0];
}

# Calls $visit for each file of a tree, and for a directory after its entries. $shown is the path for messages.
sub walk {
  my ($entry, $shown, $mount, $visit) = @_;
  my $handle = pin($entry) or return $! == $ENOENT || die "failed to open $shown: $!\n";
  my ($device, $inode, $mode, $uid, $gid) = (stat $handle)[0, 1, 2, 4, 5];
  my $file = { entry => $entry, pinned => path_of($handle), shown => $shown, mode => $mode & 07777, uid => $uid, gid => $gid,
    is_directory => $mode >> 12 == 4, is_link => $mode >> 12 == 10 };
  if ($file->{is_directory}) {
    return if $skipped{"$device:$inode"} || mount_of($handle) != $mount;
    # Only the directory of another user of the machine can be closed to this namespace's root.
    opendir my $directory, "$file->{pinned}/." or return $! == $EACCES || die "failed to list $shown: $!\n";
    my @names = grep { $_ ne '.' && $_ ne '..' } readdir $directory;
    closedir $directory;
    walk("$file->{pinned}/$_", "$shown/$_", $mount, $visit) for @names;
  }
  $visit->($file);
}

# A change that changes nothing is allowed only if the owner is mapped.
sub is_subordinate {
  my ($file) = @_;
  return $file->{uid} != 0 if $file->{uid} != $overflow_id;
  $file->{is_link} ? chown($overflow_id, -1, $file->{pinned}) : chmod($file->{mode}, $file->{pinned});
}

# Visits the files of subordinate ids, and prints their number and that of the others.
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

# Root has no power over a file whose group is not mapped, as in a directory with the setgid bit. The file's owner can replace that group.
sub change_owner {
  my ($file, $uid, $gid) = @_;
  return 1 if chown $uid, $gid, $file->{pinned};
  if ($file->{gid} == $overflow_id) { local $> = $file->{uid}; chown -1, 0, $file->{pinned} }
  chown $uid, $gid, $file->{pinned} or die "failed to change the owner of $file->{shown}: $!\n";
}

sub give_to_user { change_owner($_[0], 0, 0) }

# A directory that still has other files goes to the user, who could not remove those otherwise.
sub remove_file {
  my ($file) = @_;
  return 1 if ($file->{is_directory} ? rmdir $file->{entry} : unlink $file->{entry}) || $! == $ENOENT;
  $! == $ENOTEMPTY or die "failed to remove $file->{shown}: $!\n";
  give_to_user($file);
  0;
}

sub count_subordinate { walk_subordinate(sub { 1 }, @_) }
sub remove_subordinate { walk_subordinate(\&remove_file, @_) }
sub chown_subordinate { walk_subordinate(\&give_to_user, @_) }

sub flush { system('sync', @_) == 0 or die "failed to write $_[-1] to the disk\n" }

# Replaces one uid and one gid in a tree, and returns when that is on the disk. It may be repeated.
sub replace_ids {
  my ($directory, $from_uid, $to_uid, $from_gid, $to_gid) = @_;
  my $top = pin("$directory/.") or die "failed to open $directory: $!\n";
  my $count = 0;
  walk(path_of($top) . '/.', $directory, mount_of($top), sub {
    my ($file) = @_;
    $count++;
    my ($uid, $gid) = ($file->{uid} == $from_uid ? $to_uid : -1, $file->{gid} == $from_gid ? $to_gid : -1);
    return if $uid == -1 && $gid == -1;
    return if $file->{uid} == $overflow_id && !is_subordinate($file);
    change_owner($file, $uid, $gid);
    # The kernel has cleared setuid and setgid.
    chmod $file->{mode}, $file->{pinned} if $file->{mode} & 06000;
  });
  flush($count > 1 ? '-f' : (), $directory);
}

# Exchanges id 0 with its partner, for users and for groups. An exchange can't be repeated, so it takes three steps through a spare id,
# each of which can. The record has the ids in its first line, and then a plus sign for each step that is on the disk.
sub exchange_ids {
  my ($directory, $record_path, $ids) = @_;
  open my $record, '+>>', $record_path or die "failed to open $record_path: $!\n";
  # LOCK_EX
  flock $record, 2 or die "failed to lock $record_path: $!\n";
  sysseek $record, 0, 0;
  sysread $record, my $text, 4096;
  my $append = sub { syswrite $record, $_[0] or die "failed to write $record_path: $!\n"; flush($record_path) };
  if ($text !~ /\A\d+ \d+ \d+ \d+\n/) {
    truncate $record, 0;
    $append->($text = "$ids\n");
    flush($record_path =~ s{/[^/]*\z}{}r, "$directory/..");
  }
  my (undef, $uid, undef, $gid) = split ' ', $text;
  my ($spare_uid, $spare_gid) = map { $_ == 65531 ? 65530 : 65531 } $uid, $gid;
  my @steps = ([0, $spare_uid, 0, $spare_gid], [$uid, 0, $gid, 0], [$spare_uid, $uid, $spare_gid, $gid]);
  my $done = $text =~ tr/+//;
  for my $step (@steps[$done .. 2]) {
    replace_ids($directory, @$step);
    $append->('+');
  }
}

eval { main->can($action)->(@ARGV); 1 } or print STDERR $@ and exit 1;
