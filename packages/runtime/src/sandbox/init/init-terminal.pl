# The step that gives a container's program a terminal from the container's own devpts (see init.ts).

# Only a child enters the new namespace (CLONE_NEWPID).
sub unshare_pids { call('unshare', 0x20000000) }

# The remaining steps run in a child, on the terminal. This process relays its input and output, and exits as it does.
sub continue_on_terminal {
  my ($ptmx, $owner) = @_;
  # O_RDWR | O_NOCTTY, and O_NONBLOCK; TIOCSPTLCK; TIOCGPTPEER
  sysopen(my $master, $ptmx, 0402 | 04000) or die "$ptmx: $!\n";
  ioctl($master, 0x40045431, my $unlocked = pack 'i', 0) or die "failed to unlock a terminal: $!\n";
  open(my $slave, '+<&=', ioctl($master, 0x5441, 0402) // -1) or die "failed to open a terminal: $!\n";
  chown $owner, -1, $slave if length $owner;
  if (my $child = fork_child()) { relay($master, $child) }
  start_session();
  # TIOCSCTTY
  ioctl($slave, 0x540E, 0) or die "failed to set the controlling terminal: $!\n";
  call('dup3', fileno $slave, $_, 0) for 0 .. 2;
}

# As under containerd, the end of the input does not reach the program.
sub relay {
  my ($master, $child) = @_;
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
    relay_output($master);
  }
  # A terminal buffers less than this. The program's children may go on writing for ever.
  relay_output($master) or last for 1 .. 64;
  exit_as_child();
}

sub relay_output {
  sysread $_[0], my $output, 65536 or return;
  local $| = 1;
  print $output;
}
