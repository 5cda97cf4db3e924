# The init step that fills an empty volume with the image's files at the volume's mount path, as Docker does.
#
# Other containers may change the volume during the copy. So the copy is made in a chroot, before /proc is mounted,
# where no symlink can point outside the container.

# The name of the marker file in a volume that is being filled. Other replicas wait for the lock on this file. If a
# crash leaves the file behind, the next start repeats the copy.
my $filling = '.flotilla-filling';

sub names_in {
  opendir my $directory, $_[0] or die "failed to list $_[0]: $!\n";
  grep { $_ ne '.' && $_ ne '..' } readdir $directory;
}

# Copies the owner, mode and times of a file. Regular files lose their setuid and setgid bits, because the volume is on
# the host.
sub copy_attributes {
  my ($from, $to) = @_;
  my ($mode, $uid, $gid, $accessed, $modified) = (lstat $from)[2, 4, 5, 8, 9];
  my $kept = -d _ ? 07777 : 0777;
  # Errors are ignored because some file systems do not support owners. All users can access the files on those.
  chown $uid, $gid, $to;
  chmod $mode & $kept, $to;
  utime $accessed, $modified, $to;
}

# Copies a directory tree recursively. Devices, pipes and sockets are skipped.
sub copy_tree {
  my ($from, $to) = @_;
  for my $name (names_in($from)) {
    my ($source, $target) = ("$from/$name", "$to/$name");
    lstat $source or die "failed to read $source: $!\n";
    if (-l _) {
      symlink readlink $source, $target or $! == EEXIST or die "failed to create $target: $!\n";
    } elsif (-d _) {
      mkdir $target, 0700 or $! == EEXIST or die "failed to create $target: $!\n";
      copy_tree($source, $target);
      copy_attributes($source, $target);
    } elsif (-f _) {
      sysopen my $in, $source, O_RDONLY or die "failed to read $source: $!\n";
      unlink $target;
      sysopen my $out, $target, O_WRONLY | O_CREAT | O_EXCL, 0600 or die "failed to create $target: $!\n";
      while (sysread($in, my $bytes, 1 << 20) // die "failed to read $source: $!\n") {
        print $out $bytes or die "failed to write $target: $!\n";
      }
      close $out or die "failed to write $target: $!\n";
      copy_attributes($source, $target);
    }
  }
}

# Copies the working directory into the volume, if the volume is empty or an earlier copy was interrupted. The working
# directory must be the image's directory over which the volume is mounted.
sub fill_if_empty {
  my ($volume) = @_;
  my @names = grep { $_ ne 'lost+found' } names_in($volume);
  return if @names && !grep { $_ eq $filling } @names;
  sysopen my $mark, "$volume/$filling", O_RDWR | O_CREAT | O_NOFOLLOW, 0600 or die "failed to fill $volume: $!\n";
  flock $mark, LOCK_EX or die "failed to lock $volume: $!\n";
  return unless (stat $mark)[3];
  copy_tree('.', $volume);
  unlink "$volume/$filling";
  copy_attributes('.', $volume);
}

sub fill_volume {
  my ($source, $path, @options) = @_;
  opendir my $top, '/' and opendir my $previous, '.' or die "opendir: $!\n";
  my $in_root = sub {
    chroot 'root' and chdir '/' or die "chroot: $!\n";
    my $result = $_[0]->();
    chdir $top and chroot '.' and chdir $previous or die "chroot: $!\n";
    $result;
  };
  my $image = $in_root->(sub { my $opened; opendir($opened, $path) ? $opened : undef }) or return;
  -d $source or return;
  mount_bind($source, $path, join ',', 'nodev', @options);
  $in_root->(sub {
    chdir $image or die "chdir: $!\n";
    fill_if_empty($path);
    call('umount2', $path, MNT_DETACH);
  });
}
