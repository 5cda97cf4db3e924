#!/usr/bin/perl
# Stands in for the proxy mode of the CSI hostpath driver, the only mode that the tests of DRA use. Their driver runs in
# the test program, and connects to the TCP port of --proxy-endpoint through port forwarding. Each connection of the
# kubelet to the Unix socket of --endpoint is joined to the next of those connections.
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;
use IO::Socket::UNIX;

my ($path) = map { m{^--endpoint=(?:unix://)?(.+)} } @ARGV;
my ($port) = map { m{^--proxy-endpoint=tcp://:(\d+)$} } @ARGV;
die "usage: $0 --endpoint=PATH --proxy-endpoint=tcp://:PORT\n" unless $path && $port;

my $tcp = IO::Socket::INET->new(LocalPort => $port, Listen => 128, ReuseAddr => 1) or die "port $port: $!\n";
unlink $path;
my $unix = IO::Socket::UNIX->new(Local => $path, Listen => 128) or die "$path: $!\n";
$SIG{CHLD} = 'IGNORE';

sub relay {
  my ($one, $other) = @_;
  my $sockets = IO::Select->new($one, $other);
  while (my ($from) = $sockets->can_read) {
    sysread($from, my $bytes, 65536) or last;
    ($from == $one ? $other : $one)->print($bytes) or last;
  }
}

while (my $kubelet = $unix->accept) {
  my $driver = $tcp->accept or die "port $port: $!\n";
  next if fork // die "fork: $!\n";
  close $_ for $unix, $tcp;
  relay($kubelet, $driver);
  exit;
}
