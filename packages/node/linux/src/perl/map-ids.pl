# Does what `unshare --user --map-root-user --map-auto` does since util-linux 2.38, and then executes a command. The
# arguments are the first subordinate uid and their number, the same for gids, and the command.
my ($first_uid, $uids, $first_gid, $gids, @command) = @ARGV;
my ($pid, $uid, $gid) = ($$, $<, 0 + $();
pipe my $from_parent, my $to_child or die "pipe: $!\n";
my $child = fork // die "fork: $!\n";
if (!$child) {
  # Only a process outside the new namespace can run the setuid programs that write its maps.
  close $to_child;
  sysread $from_parent, my $byte, 1 or exit 1;
  system('newuidmap', $pid, 0, $uid, 1, 1, $first_uid, $uids - 1) == 0 or exit 1;
  exec 'newgidmap', $pid, 0, $gid, 1, 1, $first_gid, $gids - 1 or exit 1;
}
syscall(SYS_unshare, CLONE_NEWUSER) == 0 or die "unshare failed: $!\n";
syswrite $to_child, '.';
waitpid $child, 0;
$? == 0 or die "newuidmap or newgidmap failed\n";
exec { $command[0] } @command or die "$command[0]: $!\n";
