# Records what a program can observe in its container, as lines that consist of a key, a tab and a value. The script
# needs no Perl module.
# Arguments: the output file; then files that the script waits for and prints afterwards.
# If $OUTSIDE is set to an address outside the cluster, the script also tests the network.
my @lines;
sub note { push @lines, "$_[0]\t" . ($_[1] =~ s/\s+/ /gr =~ s/ $//r) . "\n" }
sub outcome { $_[0] ? 'ok' : "$!" }
sub text_of { open(my $file, '<', $_[0]) or return "$!"; local $/; <$file> // '' }
sub names_in { opendir(my $directory, $_[0]) or return; sort grep { !/^\.\.?$/ } readdir $directory }
sub in_child {
  my $pid = open(my $child, '-|') // die "fork: $!";
  if (!$pid) { @lines = (); $_[0]->(); print @lines; exit }
  push @lines, <$child>;
  close $child or die 'a child failed';
}

for my $fd (names_in('/proc/self/fd')) {
  my $target = readlink "/proc/self/fd/$fd" // next;
  note "fd:$fd", $target =~ s/:\[\d+\]|\d+$//r;
  # Each descriptor is reopened with O_NONBLOCK (04000), and an output descriptor also with O_WRONLY (1).
  note "reopen:$fd", outcome(sysopen my $again, "/dev/fd/$fd", 04000 | ($fd ? 1 : 0));
}

# Returns true for a cgroup v1 hierarchy that enforces no pod limit. Such hierarchies vary between machines, so they are
# reported together under one key.
sub is_other_hierarchy { $_[0] =~ m{^/sys/fs/cgroup/(?!cpu|memory|pids)\w} }
note 'cgroup-hierarchies', join ' ', grep { -d "/sys/fs/cgroup/$_" } names_in('/sys/fs/cgroup');

for (split /\n/, text_of('/proc/self/mountinfo')) {
  my ($path, $options, $type) = /^(?:\S+ ){4}(\S+) (\S+) .*?- (\S+)/;
  next if is_other_hierarchy($path);
  note "mount:$path", $type;
  note "$_:$path", 'set' for grep { /^(ro|nosuid|nodev|noexec)$/ } split /,/, $options;
}

for my $directory ('', qw(/dev /etc /sys /sys/class/net /sys/firmware /sys/fs/cgroup)) {
  for my $path (grep { !is_other_hierarchy($_) } map { "$directory/$_" } names_in("$directory/")) {
    my (undef, undef, $mode, undef, $uid, $gid, $device) = lstat $path;
    note "file:$path", sprintf '%o %d %s', $mode, $device, readlink $path;
    note "owner:$path", "$uid:$gid";
  }
}
note "content:$_", text_of($_) =~ s/^[\d.]+(?=\s+$ENV{HOSTNAME})/POD_IP/mr
  for qw(/etc/hostname /etc/hosts /etc/resolv.conf /sys/devices/system/cpu/possible /proc/sys/kernel/hostname
  /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/self/oom_score_adj /proc/self/uid_map);
# /proc/kmsg is skipped because reading it would consume messages from the host's kernel log.
for my $path (grep { -f } map { "/proc/$_" } grep { !/^(\d+|kmsg|locks)$/ } names_in('/proc'), '1/environ') {
  my $file;
  note "read:$path", open($file, '<', $path) ? (sysread($file, my $bytes, 8) ? 'content' : 'empty') : "$!";
}
note "write:$_", outcome(sysopen my $file, $_, 1)
  for qw(/dev/null /dev/termination-log /dev/tty /etc/hostname /etc/hosts /proc/sys/kernel/core_pattern /proc/sysrq-trigger);
note "create:$_", outcome(mkdir("$_/new$$") && rmdir "$_/new$$") for qw(/ /dev /dev/shm /out /sys /sys/fs/cgroup /tmp);

note "cgroup:$_", text_of("/sys/fs/cgroup/$_")
  for qw(cpu.max memory.max cpu/cpu.cfs_period_us cpu/cpu.cfs_quota_us cpu/cpu.shares cpuset/cpuset.cpus memory/memory.limit_in_bytes);
note 'cgroup-usage', outcome(grep { -r "/sys/fs/cgroup/$_" } qw(memory.current memory/memory.usage_in_bytes));
note 'cgroup-path', text_of('/proc/self/cgroup') =~ m{:/.} ? 'below the root' : 'the root';
/^Max (.+?)  +(\S+ +\S+)/ and note "rlimit:$1", $2 for split /\n/, text_of('/proc/self/limits');

# A child process reads the status, because Perl itself ignores SIGFPE but gives its children the signal settings that
# it inherited.
open my $status, '-|', '/bin/cat', '/proc/self/status' or die "cat: $!";
/^(Umask|[UG]id|Groups|Sig(?:Blk|Ign)|Cap\w+|NoNewPrivs|Seccomp):\s*(.*)/ and note "status:$1", $2 while <$status>;
my (undef, $parent, $group, $session) = split ' ', text_of('/proc/self/stat') =~ s/.*\) //sr;
note 'init', $$ == 1 ? 'yes' : 'no';
note 'parent', $parent;
note 'session', $group == $$ && $session == $$ ? 'leader' : 'member';
note 'cwd', readlink '/proc/self/cwd';
note "env:$_", $ENV{$_} for grep { !/^KUBERNETES_/ } keys %ENV;

my %number = text_of('/bin/perl') =~ /^.{18}\xb7/s
  ? (prctl => 167, seccomp => 277, clone => 220, socket => 198, personality => 92, unshare => 97, mknodat => 33)
  : (prctl => 157, seccomp => 317, clone => 56, socket => 41, personality => 135, unshare => 272, mknodat => 259);

in_child sub {
  my $node = "/dev/disk$$";
  note 'mknod', outcome(syscall($number{mknodat}, -100, $node, 060600, 7 << 8) == 0);
  note 'created-device', open(my $device, '<', $node) ? 'opens' : 'does not open';
  unlink $node;
  mkdir "/out/own$$";
  note 'chown', outcome(chown 1000, 1000, "/out/own$$");
  note 'raw-socket', outcome(socket my $raw, 2, 3, 1);
  note 'clone3', outcome(syscall(435, 0, 0) != -1);
  note 'user-namespace', outcome(syscall($number{unshare}, 0x10000000) == 0);
};

# Finds out which system calls the container's seccomp filter denies, without executing any of them. A second filter
# blocks every call whose sixth argument is a marker value (SECCOMP_RET_TRACE without a tracer returns ENOSYS). An errno
# from the container's filter takes precedence, so EPERM means that the container's filter denies the call.
in_child sub {
  my $mark = 0x5ecc0;
  my $filter = pack '(SCCL)*', 0x20, 0, 0, 56, 0x15, 0, 1, $mark, 6, 0, 0, 0x7ff00000, 6, 0, 0, 0x7fff0000;
  syscall($number{prctl}, 38, 1, 0, 0, 0) == 0 && syscall($number{seccomp}, 1, 0, pack 'S x6 P', 4, $filter) == 0 or die $!;
  my $is_denied = sub { syscall($_[0] + 0, $_[1] + 0, 0, 0, 0, 0, $mark) == -1 && $! == 1 };
  # These system call numbers are skipped because Linux does not implement them on x64. The numbers from 335 to 423 are
  # skipped because they are unused or bypass seccomp.
  my %missing = map { $_ => 1 } 156, 174, 177, 178, 180 .. 185, 236;
  $is_denied->($_, 0) and note "syscall:$_", 'denied' for grep { !$missing{$_} } 0 .. 334, 424 .. 470;
  $is_denied->($number{socket}, $_) and note "socket:$_", 'denied' for 0 .. 45;
  $is_denied->($number{clone}, 1 << $_) and note "clone:$_", 'denied' for 0 .. 31;
  $is_denied->($number{personality}, $_) and note "personality:$_", 'denied' for 0, 8, 0x20000, 0x20008, 0x40000, 0xffffffff;
};

sub address { pack 'S n C4 x8', 2, $_[1], split /\./, $_[0] }
sub resolved { join '.', unpack 'C4', gethostbyname($_[0]) // return 'not found' }

if (my $outside = $ENV{OUTSIDE}) {
  my $own = resolved($ENV{HOSTNAME});
  note "resolve:$_", resolved($_) for qw(localhost alias db db.example.test missing.example.test);
  note 'resolve:hostname', $own eq 'not found' ? $own : 'found';
  my %targets = (loopback => ['127.0.0.1', 1], pod => [$own, 1], open => [$outside, 8080], closed => [$outside, 1],
    unroutable => ['198.51.100.1', 80]);
  for my $name (keys %targets) {
    socket my $socket, 2, 1, 0;
    note "connect:$name", outcome(connect $socket, address(@{ $targets{$name} }));
  }
}

open my $out, '>', "$ARGV[0].$$" or die "$ARGV[0]: $!";
print $out @lines;
close $out;
rename "$ARGV[0].$$", $ARGV[0];
sleep if $$ == 1;

shift;
for my $path (@ARGV) {
  sleep 1 until -e $path;
  print "$path $_" for split /^/, text_of($path);
}
