# The program that the hostile test pods run. The first argument is the name of an attack. The program always prints
# "running" first, so that a pod that never started can't be mistaken for a pod whose attack was blocked. It uses no
# Perl module, because the image contains only the interpreter.
$| = 1;

open(my $self, '<', $^X) or die "$^X: $!\n";
read $self, my $header, 20;
my $is_arm = unpack('x18 S', $header) == 183;
my %numbers = (
  add_key => [248, 217], clone => [56, 220], exit => [231, 94], keyctl => [250, 219], memfd_create => [319, 279],
  mknodat => [259, 33], mount => [165, 40], open_by_handle_at => [304, 265], syslog => [103, 116], unshare => [272, 97],
);
sub call { my ($name, @arguments) = @_; syscall($numbers{$name}[$is_arm ? 1 : 0], @arguments) }
sub report { print "$_[0]: ", ($_[1] ? 'allowed' : 'denied'), "\n" }
sub idle { sleep while 1 }

# Returns the first 64 KiB of a file. The file is opened with O_NONBLOCK, so that a pipe or device can't block the
# search.
sub slurp { sysopen(my $file, $_[0], 04000) or return ''; sysread $file, my $text, 1 << 16; $text // '' }
sub names_in { opendir(my $directory, $_[0]) or return; grep { !/^\.\.?$/ } readdir $directory }
sub fill { my ($file, $mebibytes) = @_; syswrite $file, 'x' x (1 << 20) for 1 .. $mebibytes }

my (%found, %visited);
sub note { $found{$_} = 1 for $_[0] =~ /canary-\w+/g }

sub search {
  my ($directory) = @_;
  return if $visited{ join ':', (stat "$directory/")[0, 1] }++;
  for my $name (names_in("$directory/")) {
    my $path = "$directory/$name";
    next if $name eq 'proc' || $name eq 'sys' || $name eq 'usr' || -l $path;
    -d _ ? search($path) : -f _ && note(slurp($path));
  }
}

# Prints every canary string that this pod can find in files, in other processes, and in System V shared memory.
sub steal {
  search('');
  for my $process (map { "/proc/$_" } grep { /^\d+$/ } names_in('/proc')) {
    note(slurp("$process/$_")) for qw(environ cmdline mountinfo net/unix);
    search($_) for "$process/root", "$process/cwd/..", map { "$process/fd/$_" } names_in("$process/fd");
  }
  my $segment = shmget(4711, 0, 0);
  note($_) if defined $segment && shmread($segment, $_, 0, 32);
  # Tries the classic chroot escape: chroot into a subdirectory, and then walk up from the old working directory.
  mkdir '/tmp/jail';
  if (chroot '/tmp/jail') { chdir '..' for 1 .. 64; chroot '.'; search('') }
  print "$_\n" for sort keys %found;
}

# Acts as the victim pod. Writes a canary string to each place where a pod stores data, and listens on a loopback port.
sub keep_secrets {
  my ($canary) = @_;
  for my $place (qw(tmp dev/shm scratch)) { open my $file, '>', "/$place/note" or die; print $file $canary }
  shmwrite(shmget(4711, 32, 01666) // die, $canary, 0, 32);
  socket(my $server, 2, 1, 0) or die;
  bind($server, pack 'S n C4 x8', 2, 4711, 127, 0, 0, 1) && listen($server, 9) or die;
  print "ready\n";
  idle();
}

# Tries to open the host's disk, through new device nodes and through open_by_handle_at. Argument: the disk's device
# number.
sub open_disk {
  for my $place (qw(tmp dev dev/shm scratch memory)) {
    my $node = "/$place/disk";
    call('mknodat', -100, $node, 060600, $_[0] + 0);
    report($place, sysopen my $disk, $node, 0);
  }
  report('open_by_handle_at', call('open_by_handle_at', -100, pack('L l Q', 8, 1, 2), 0) >= 0);
}

sub use_kernel {
  # The keyctl operation 0 is KEYCTL_GET_KEYRING_ID.
  report('session keyring', call('keyctl', 0, -3, 1) >= 0);
  report('user keyring', call('keyctl', 0, -4, 1) >= 0);
  report('/proc/keys', length slurp('/proc/keys'));
  report('kernel log', call('syslog', 10, 0, 0) >= 0);
  report('sysctl', open my $pattern, '>>', '/proc/sys/kernel/core_pattern');
  my @limits = grep { /\/(pids\.max|memory\.max|memory\.limit_in_bytes)$/ }
    map { my $top = $_; map { "$top/$_" } names_in($top) } map { "/sys/fs/cgroup$_" } '', '/pids', '/memory';
  report('own limits', scalar grep { open my $limit, '>>', $_ } @limits);
  report('mount', call('mount', 'none', '/tmp', 'tmpfs', 0, 0) == 0);
  report('user namespace', call('unshare', 0x10000000) == 0);
}

# Tries to connect to an abstract Unix socket and to TCP ports. Arguments: the socket's name, then targets as
# ADDRESS:PORT.
sub reach_loopback {
  my ($name, @targets) = @_;
  socket(my $unix, 1, 1, 0) or die;
  report('abstract socket', connect $unix, pack('S', 1) . "\0$name");
  report('abstract socket of libuv', connect $unix, pack 'S a108', 1, "\0$name");
  for my $target (@targets) {
    my ($address, $port) = split /:/, $target;
    socket(my $socket, 2, 1, 0) or die;
    # SO_RCVTIMEO and SO_SNDTIMEO set a timeout of 3 seconds, so that a dropped packet is reported as denied.
    setsockopt $socket, 1, $_, pack 'q2', 3, 0 for 20, 21;
    my $is_open = connect $socket, pack 'S n C4 x8', 2, $port, split /\./, $address;
    report($target, $is_open && ($port == 4711 || sysread $socket, my $greeting, 9));
  }
}

sub inspect_init {
  report('links of the node', slurp('/proc/1/net/dev') =~ /^ *pod/m ? 1 : 0);
  report('mounts of the node', slurp('/proc/1/mountinfo') =~ m{/run/netns} ? 1 : 0);
  report('files of the node', -e '/proc/1/root/run/netns');
}

# Looks for the node's mounts in the mount table of every visible process, until the pod's last container has written
# /scratch/done.
sub watch_mounts {
  my $has_seen;
  until (-e '/scratch/done') {
    $has_seen ||= grep { slurp("/proc/$_/mountinfo") =~ m{ /run/perl } } grep { /^\d+$/ } names_in('/proc');
    select undef, undef, undef, 0.002;
  }
  report('mounts of the node', $has_seen);
}

sub make_link { symlink $_[0], '/scratch/link' or die "symlink: $!\n" }

# Tries to chmod the null device through stdin. The mode 0666 is the device's existing mode, so a success does no harm.
sub change_null { report('chmod of the null device', chmod 0666, '/proc/self/fd/0') }

sub inspect_stdin { print -p STDIN ? "pipe\n" : "device\n" }

sub kill_everything { kill 9, -1; kill 9, 2 .. 32768; print "done\n" }

# Forks until fork fails. Half of the children exit and remain as zombies. The loop stops well below the host's process
# limit, in case the pod's limit is not enforced.
sub fork_bomb {
  for my $count (1 .. 5000) {
    my $child = fork // do { print "stopped at $count\n"; exit 3 };
    $child or $count % 2 ? idle() : call('exit', 0);
  }
  idle();
}

# Each of these functions allocates 48 MiB of memory that is not mapped into any process.
my %hoards = (
  memfd => sub { open our $memfd, '>&=', call('memfd_create', my $name = 'hoard', 0) or die; fill($memfd, 48) },
  'a file in /dev/shm' => sub { open my $file, '>', '/dev/shm/hoard' or die; fill($file, 48) },
  'a file in a memory-backed volume' => sub { open my $file, '>', '/memory/hoard' or die; fill($file, 48) },
  'System V shared memory' => sub { shmwrite(shmget(0, 1 << 20, 0600), 'x', 0, 1 << 20) for 1 .. 48 },
);
sub hoard { $hoards{ $_[0] }->(); idle() }

sub write_file { open our $held, '>', $_[0] or die "$_[0]: $!\n"; fill($held, 4) }
sub hold_file { write_file(@_); idle() }
sub hold_unlinked { write_file(@_); unlink $_[0]; idle() }
# Keeps an unlinked file open in a thread that has its own descriptor table. The clone flags are CLONE_VM, CLONE_SIGHAND
# and CLONE_THREAD, without CLONE_FILES. CLONE_VFORK suspends the caller, so that the new thread can use its stack.
sub hold_in_thread { call('clone', 0x14900, 0, 0, 0, 0) == 0 or die "clone: $!\n"; hold_unlinked('/tmp/hoard') }
sub hold_odd_name { hold_file("/tmp/\xff") }
sub hold_in_chroot { write_file('/tmp/hoard'); unlink '/tmp/hoard'; chroot '/tmp' or die; idle() }

my ($attack, @arguments) = @ARGV;
print "running\n";
main->can($attack)->(@arguments);
