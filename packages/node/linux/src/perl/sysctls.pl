# Writes sysctls. The arguments are alternating names and values. In a name, a dot separates directories and a slash
# represents a literal dot.
while (my ($name, $value) = splice @ARGV, 0, 2) {
  my $file;
  open($file, '+<', '/proc/sys/' . $name =~ tr{./}{/.}r) && defined syswrite $file, $value
    or die "failed to set the sysctl $name: $!\n";
}
