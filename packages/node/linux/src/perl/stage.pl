# Keeps a copy of a tree's changing files up to date, and finally turns it into a tree (see tree-stage.ts).
# Arguments: the tree, an empty directory for the copy, the most entries to handle, a pattern for the names of extended
# attributes, and the numbers of seven system calls. Each line of the input is a command followed by numbers, and is
# answered with one line.
#
# A container may replace any directory entry with a symlink at any moment. So each file is opened once, without
# following symlinks, and is then accessed only through its descriptor.
my ($source, $stage, $max_entries, $kept_attributes) = splice @ARGV, 0, 4;
my ($statx, $readlinkat, $fchownat, $utimensat, $listxattr, $getxattr, $setxattr) = map { 0 + $_ } @ARGV;
$| = 1;
umask 077;

my $block_bytes = 128 << 10;
my ($seek_data, $at_symlink_nofollow, $statx_basic_stats, $regular, $fifo) = (3, 0x100, 0x7ff, 0100000, 0010000);

# The versions of the files that the caller reads from the tree itself, by path.
my %settled;
# The version of each staged file by its inode number. It is empty if the file may have changed without a new version.
my %staged;
# The entries of the last update, parents first.
my @entries;
# The inode numbers of all files that have been seen mapped for writing, which changes no timestamp.
my %mapped;

sub path_of { '/proc/self/fd/' . fileno $_[0] }

# Perl's own `stat` has no fractions of seconds.
sub describe {
  my ($handle, $path) = @_;
  my ($empty, $buffer) = ('', "\0" x 256);
  syscall($statx, fileno $handle, $empty, AT_EMPTY_PATH, $statx_basic_stats, $buffer) == 0 or die "statx: $!\n";
  my %entry = (path => $path);
  @entry{qw(links uid gid mode inode size blocks ctime ctime_ns mtime mtime_ns device_major device_minor major minor)} =
    unpack '@16 L3 S @32 Q3 @96 q L @112 q L @128 L4', $buffer;
  $entry{type} = $entry{mode} & S_IFMT;
  $entry{key} = "$entry{major}-$entry{minor}-$entry{inode}";
  $entry{version} = "@entry{qw(key size ctime ctime_ns mtime mtime_ns)}";
  \%entry;
}

sub walk {
  my ($location, $path, $visit) = @_;
  sysopen(my $handle, $location, O_PATH | O_NOFOLLOW) or return $! == ENOENT || die "failed to open a file: $!\n";
  my $entry = describe($handle, $path);
  $visit->($entry, $handle);
  return if $entry->{type} != S_IFDIR;
  opendir my $directory, path_of($handle) or die "failed to read a directory: $!\n";
  walk(path_of($handle) . "/$_", "$path/$_", $visit) for sort grep { $_ ne '.' && $_ ne '..' } readdir $directory;
}

sub walk_tree { walk("$source/.", '.', $_[0]) }
sub is_mapped { $_[0]{type} == $regular && $mapped{$_[0]{inode}} }

# Answers with the numbers of entries, of bytes to stage and of mapped files, and the settled files' paths in hex.
sub scan {
  my ($settled_before) = @_;
  my ($count, $bytes, $mappings) = (0, 0, 0);
  walk_tree(sub {
    my ($entry) = @_;
    $mappings++ if is_mapped($entry);
    return if ++$count > $max_entries;
    my $is_plain = $entry->{type} == $regular && $entry->{links} == 1 && !is_mapped($entry);
    if ($is_plain && $entry->{ctime} < $settled_before) { $settled{$entry->{path}} = $entry->{version} }
    else { $bytes += $entry->{blocks} * 512 }
  });
  join ' ', $count, $bytes, $mappings, map { unpack 'H*', $_ } keys %settled;
}

sub read_attributes {
  my $path = path_of($_[0]);
  return [] if syscall($listxattr, $path, 0, 0) <= 0;
  my $names = "\0" x 65536;
  my $length = syscall($listxattr, $path, $names, length $names);
  die "listxattr: $!\n" if $length < 0;
  [map {
    my ($name, $value) = ($_, "\0" x 65536);
    my $size = syscall($getxattr, $path, $name, $value, length $value);
    $size < 0 ? () : [$name, substr $value, 0, $size];
  } grep { /$kept_attributes/ } split /\0/, substr $names, 0, $length];
}

sub read_target {
  my ($empty, $target) = ('', "\0" x 4096);
  my $length = syscall($readlinkat, fileno $_[0], $empty, $target, length $target);
  $length >= 0 ? substr $target, 0, $length : die "failed to read a symlink: $!\n";
}

sub read_block {
  sysseek $_[0], $_[1], SEEK_SET;
  defined sysread($_[0], $_[2], $block_bytes) or die "failed to read a file: $!\n";
}

# Writes only the blocks that differ, because reading is much faster than writing. Holes are skipped.
sub copy_contents {
  my ($entry, $handle) = @_;
  sysopen(my $from, path_of($handle), O_RDONLY | O_NONBLOCK) or die "failed to open a file: $!\n";
  sysopen(my $to, "$stage/$entry->{key}", O_RDWR | O_CREAT, 0600) or die "failed to create a file: $!\n";
  truncate $to, $entry->{size} or die "failed to write a file: $!\n";
  my ($offset, $new, $old) = (0);
  while ($offset < $entry->{size}) {
    # The search is only worth its time in a file that has holes.
    if ($entry->{blocks} * 512 < $entry->{size}) {
      ($offset) = sort { $a <=> $b } map { sysseek($_, $offset, $seek_data) // () } $from, $to;
      return if !defined $offset;
    }
    read_block($from, $offset, $new);
    return if $new eq '';
    read_block($to, $offset, $old);
    if ($new ne $old) {
      sysseek $to, $offset, SEEK_SET;
      (syswrite($to, $new) // -1) == length $new or die "failed to write a file: $!\n";
    }
    $offset += length $new;
  }
}

# Answers with the number of files that it had to copy, which includes all that are mapped or have just changed.
sub update {
  my ($copied, %present) = (0);
  @entries = ();
  walk_tree(sub {
    my ($entry, $handle) = @_;
    my ($type, $key, $version) = @$entry{qw(type key version)};
    push(@entries, $entry) <= 2 * $max_entries or die "it has too many files\n";
    return $entry->{is_settled} = 1 if ($settled{$entry->{path}} // '') eq $version && !is_mapped($entry);
    if ($type == S_IFLNK) { $entry->{target} = read_target($handle) }
    elsif ($type == S_IFDIR || $type == $regular) { $entry->{attributes} = read_attributes($handle) }
    return if $type != $regular || $present{$key}++;
    return if ($staged{$key} // '') eq $version && !is_mapped($entry);
    # Timestamps are coarse, and a write sets them before its data arrives.
    $staged{$key} = $entry->{ctime} < time - 2 ? $version : '';
    copy_contents($entry, $handle);
    $copied++;
  });
  for my $key (grep { !$present{$_} } keys %staged) {
    delete $staged{$key};
    unlink "$stage/$key";
  }
  $copied;
}

# Answers with 1 if no entry has changed since the last update has seen it.
sub verify {
  my ($index, $is_same) = (0, 1);
  walk_tree(sub {
    my $known = $entries[$index++];
    $is_same = 0 if !$known || $known->{path} ne $_[0]{path} || $known->{version} ne $_[0]{version};
  });
  $is_same && $index == @entries ? 1 : 0;
}

sub create_entry {
  my ($entry, $path) = @_;
  my $type = $entry->{type};
  return mkdir $path if $type == S_IFDIR;
  return symlink $entry->{target}, $path if $type == S_IFLNK;
  return link "$stage/$entry->{key}", $path if $type == $regular;
  return system('mkfifo', $path) == 0 if $type == $fifo;
  system('mknod', $path, $type == 0060000 ? 'b' : 'c', @$entry{qw(device_major device_minor)}) == 0;
}

sub apply_metadata {
  my ($entry, $path) = @_;
  my ($uid, $gid) = (lstat $path)[4, 5];
  if ($uid != $entry->{uid} || $gid != $entry->{gid}) {
    syscall($fchownat, AT_FDCWD, $path, 0 + $entry->{uid}, 0 + $entry->{gid}, $at_symlink_nofollow) == 0 or return;
  }
  for (@{ $entry->{attributes} // [] }) {
    my ($name, $value) = @$_;
    syscall($setxattr, $path, $name, $value, length $value, 0) == 0 or return;
  }
  $entry->{type} == S_IFLNK or chmod $entry->{mode} & 07777, $path or return;
  my $times = pack 'q4', (@$entry{qw(mtime mtime_ns)}) x 2;
  syscall($utimensat, AT_FDCWD, $path, $times, $at_symlink_nofollow) == 0;
}

# Builds "tree" in the stage as the last update has seen it, without the settled files that are unchanged. Answers with
# the number of settled files that are gone. Like tar, it leaves out sockets.
sub assemble {
  my @own = grep { !$_->{is_settled} && $_->{type} != 0140000 } @entries;
  my $locate = sub { "$stage/tree" . substr $_[0]{path}, 1 };
  create_entry($_, $locate->($_)) or die "failed to create a file: $!\n" for @own;
  unlink "$stage/$_" for keys %staged;
  apply_metadata($_, $locate->($_)) or die "failed to set a file's metadata: $!\n" for reverse @own;
  delete $settled{$_->{path}} for grep { $_->{type} == $regular } @entries;
  scalar keys %settled;
}

my %commands = (scan => \&scan, update => \&update, verify => \&verify, assemble => \&assemble);
while (my $line = <STDIN>) {
  my ($command, $argument, @inodes) = split ' ', $line;
  $mapped{$_} = 1 for @inodes;
  print $commands{$command}->($argument), "\n";
}
