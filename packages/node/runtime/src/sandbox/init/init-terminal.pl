# The steps that give a container's program a terminal from the container's own devpts (see init.ts).
my ($master, $slave);

# Only a child enters the new namespace (CLONE_NEWPID).
sub unshare_pids { call('unshare', 0x20000000) }

# A volume can cover /dev, and a symlink in it could make this process open a device of the host.
sub open_terminal {
  my ($directory, $owner) = @_;
  opendir my $previous, '.' or die "opendir: $!\n";
  # DEVPTS_SUPER_MAGIC
  chdir $directory and unpack('Q', statfs_of('.')) == 0x1cd1 or die "/dev/pts is not a devpts\n";
  # O_RDWR | O_NOCTTY, and O_NONBLOCK; TIOCSPTLCK; TIOCGPTPEER
  sysopen($master, 'ptmx', 0402 | 04000) or die "/dev/pts/ptmx: $!\n";
  chdir $previous or die "chdir: $!\n";
  ioctl($master, 0x40045431, my $unlocked = pack 'i', 0) or die "failed to unlock a terminal: $!\n";
  open($slave, '+<&=', ioctl($master, 0x5441, 0402) // -1) or die "failed to open a terminal: $!\n";
  chown $owner, -1, $slave if length $owner;
}

# The remaining steps run in a child, on the terminal. This process relays its input and output, and exits as it does.
sub continue_on_terminal {
  if (my $child = fork_child()) { relay($child) }
  start_session();
  # TIOCSCTTY
  ioctl($slave, 0x540E, 0) or die "failed to set the controlling terminal: $!\n";
  call('dup3', fileno $slave, $_, 0) for 0 .. 2;
  # If `close_descriptors` closed them, Perl would warn on the terminal when an init process exits.
  close $_ for $master, $slave;
}

# As under containerd, the end of the input does not reach the program.
sub relay {
  my ($child) = @_;
  my ($input, $has_input) = ('', 1);
  # The signal interrupts `select`. Its timeout covers one that comes just before.
  local $SIG{CHLD} = sub { };
  # WNOHANG
  until (waitpid $child, 1) {
    my ($readable, $writable) = ('', '');
    vec($readable, fileno $master, 1) = 1;
    vec($readable, 0, 1) = $has_input && !length $input ? 1 : 0;
    vec($writable, fileno $master, 1) = length $input ? 1 : 0;
    select($readable, $writable, undef, 1) > 0 or next;
    $has_input = sysread STDIN, $input, 4096 if vec $readable, 0, 1;
    substr $input, 0, syswrite($master, $input) // 0, '' if length $input;
    relay_output();
  }
  # A terminal buffers less than this. The program's children may go on writing for ever.
  relay_output() or last for 1 .. 64;
  exit_as_child();
}

sub relay_output {
  sysread $master, my $output, 65536 or return;
  local $| = 1;
  print $output;
}
