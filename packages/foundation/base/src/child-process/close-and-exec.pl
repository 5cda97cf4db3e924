# Closes every descriptor that was not passed on purpose, then executes a program. It loads no module, so it starts in a millisecond.
# Arguments: the directory that lists descriptors, the descriptors to keep ("0 1 2"), the cgroup files to join (one a line), the
# descriptor that receives errno on failure, uid, gid (these four may be empty), and the program's argv. V0, V1, ... hold the
# program's environment as NAME=value.
my ($directory, $kept, $cgroups, $status_fd, $uid, $gid) = splice @ARGV, 0, 6;
my %kept = map { $_ => 1 } split(' ', $kept), $status_fd;

# Perl marks the descriptor close-on-exec, so the parent reads EOF once the program runs.
my $status;
open $status, '>&=', $status_fd if length $status_fd;

sub fail {
  my $errno = $! + 0;
  $status ? syswrite $status, $errno : print STDERR "$_[0]: $!\n";
  exit($errno == 2 ? 127 : 126);
}

opendir my $listing, $directory or fail "cannot list open descriptors in $directory";
my @open = grep { /^\d+$/ && !$kept{$_} } readdir $listing;
closedir $listing;
# The listing includes its own descriptor, which is closed by now.
for (@open) { open my $handle, '<&=', $_ or next; close $handle }

for (split /\n/, $cgroups) { my $file; open $file, '>', $_ and syswrite $file, '0' or fail "cannot join $_" }

# Only now drop privileges: other processes of that user could have reached the descriptors through /proc.
if (length "$uid$gid") {
  $uid = $> unless length $uid;
  $gid = $) + 0 unless length $gid;
  $) = "$gid $gid";
  ($(, $<, $>) = ($gid, $uid, $uid);
  $( == $gid && $) == $gid && $< == $uid && $> == $uid or $! = 1, fail "cannot become $uid:$gid";
}

my @variables;
push @variables, delete $ENV{'V' . @variables} while exists $ENV{'V' . @variables};
for (@variables) {
  my ($name, $value) = split /=/, $_, 2;
  $ENV{$name} = $value;
}
exec { $ARGV[0] } @ARGV or fail "exec $ARGV[0]";
