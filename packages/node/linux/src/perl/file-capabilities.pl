# Reads paths that end in NUL from stdin, and prints a line for each: its file capabilities in hex, or nothing.
# The argument is the system call number of lgetxattr.
my ($lgetxattr, $name) = (0 + $ARGV[0], 'security.capability');
$/ = "\0";
while (my $path = <STDIN>) {
  my $value = "\0" x 24;
  my $length = syscall($lgetxattr, $path, $name, $value, length $value);
  print $length > 0 ? unpack('H*', substr $value, 0, $length) : '', "\n";
}
