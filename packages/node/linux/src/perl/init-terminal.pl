# The init steps that give a container's program a terminal from the container's own devpts.
my ($master, $slave);

# Creates a new PID namespace. Only the children of this process enter it.
sub unshare_pids { call('unshare', CLONE_NEWPID) }

# Opens a pseudoterminal in the given directory. The directory must be a devpts mount, because a volume can hide /dev,
# and a symlink in that volume could make this process open a device of the host.
sub open_terminal {
  my ($directory, $owner) = @_;
  opendir my $previous, '.' or die "opendir: $!\n";
  chdir $directory and unpack('Q', statfs_of('.')) == DEVPTS_SUPER_MAGIC or die "/dev/pts is not a devpts\n";
  sysopen($master, 'ptmx', O_RDWR | O_NOCTTY | O_NONBLOCK) or die "/dev/pts/ptmx: $!\n";
  chdir $previous or die "chdir: $!\n";
  ioctl($master, TIOCSPTLCK, my $unlocked = pack 'i', 0) or die "failed to unlock a terminal: $!\n";
  open($slave, '+<&=', ioctl($master, TIOCGPTPEER, O_RDWR | O_NOCTTY) // -1) or die "failed to open a terminal: $!\n";
  chown $owner, -1, $slave if length $owner;
}

# Runs the remaining steps in a child process that is attached to the terminal. The parent relays the terminal's input
# and output, and exits with the child's status.
sub continue_on_terminal {
  if (my $child = fork_child()) { relay($child) }
  start_session();
  ioctl($slave, TIOCSCTTY, 0) or die "failed to set the controlling terminal: $!\n";
  call('dup3', fileno $slave, $_, 0) for 0 .. 2;
  # The handles are closed here because, if `close_descriptors` closed their descriptors instead, Perl would print a
  # warning on the terminal when an init process exits.
  close $_ for $master, $slave;
}

# Copies stdin to the terminal and the terminal's output to stdout until the child exits. As under containerd, the end
# of stdin is not passed on to the program.
sub relay {
  my ($child) = @_;
  my ($input, $has_input) = ('', 1);
  # The empty handler makes SIGCHLD interrupt `select`. The timeout of `select` covers a signal that arrives just before
  # the call.
  local $SIG{CHLD} = sub { };
  until (waitpid $child, WNOHANG) {
    my ($readable, $writable) = ('', '');
    vec($readable, fileno $master, 1) = 1;
    vec($readable, 0, 1) = $has_input && !length $input ? 1 : 0;
    vec($writable, fileno $master, 1) = length $input ? 1 : 0;
    select($readable, $writable, undef, 1) > 0 or next;
    $has_input = sysread STDIN, $input, 4096 if vec $readable, 0, 1;
    substr $input, 0, syswrite($master, $input) // 0, '' if length $input;
    relay_output();
  }
  # Drains the remaining output with at most 64 reads, which is more than a terminal buffers. The limit is needed
  # because the program's children may keep writing forever.
  relay_output() or last for 1 .. 64;
  exit_as_child();
}

sub relay_output {
  sysread $master, my $output, 65536 or return;
  local $| = 1;
  print $output;
}
