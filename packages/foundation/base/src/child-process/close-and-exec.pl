# Closes every file descriptor that the parent did not pass on purpose, then executes a program. The script loads no
# Perl module, so that it starts in a millisecond.
#
# Arguments, in order:
#   the directory that lists the open descriptors
#   the descriptors to keep ("0 1 2")
#   the cgroup files to join, one per line (may be empty)
#   the descriptor that receives errno on failure (may be empty)
#   the uid and the gid to switch to (each may be empty)
#   the program's argv
# The environment variables V0, V1, ... contain the program's environment, each as NAME=value.
my ($directory, $kept, $cgroups, $status_fd, $uid, $gid) = splice @ARGV, 0, 6;
my ($EPERM, $ENOENT) = (1, 2);
my %kept = map { $_ => 1 } split(' ', $kept), $status_fd;

# Perl marks the status descriptor close-on-exec, so the parent reads EOF from it once the program is running.
my $status;
open $status, '>&=', $status_fd if length $status_fd;

sub fail {
  my $errno = $! + 0;
  $status ? syswrite $status, $errno : print STDERR "$_[0]: $!\n";
  exit($errno == $ENOENT ? 127 : 126);
}

opendir my $listing, $directory or fail "cannot list open descriptors in $directory";
my @open = grep { /^\d+$/ && !$kept{$_} } readdir $listing;
closedir $listing;
# Opening a descriptor may fail, because the list includes the directory handle's own descriptor, which is closed by
# now.
for (@open) { open my $handle, '<&=', $_ or next; close $handle }

for (split /\n/, $cgroups) { my $file; open $file, '>', $_ and syswrite $file, '0' or fail "cannot join $_" }

# Privileges are dropped only after the descriptors are closed. Otherwise other processes of the target user could open
# those descriptors through /proc.
if (length "$uid$gid") {
  $uid = $> unless length $uid;
  $gid = $) + 0 unless length $gid;
  $) = "$gid $gid";
  ($(, $<, $>) = ($gid, $uid, $uid);
  $( == $gid && $) == $gid && $< == $uid && $> == $uid or $! = $EPERM, fail "cannot become $uid:$gid";
}

my @variables;
push @variables, delete $ENV{'V' . @variables} while exists $ENV{'V' . @variables};
for (@variables) {
  my ($name, $value) = split /=/, $_, 2;
  $ENV{$name} = $value;
}
exec { $ARGV[0] } @ARGV or fail "exec $ARGV[0]";
