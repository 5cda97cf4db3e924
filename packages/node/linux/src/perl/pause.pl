# The pause process, which is PID 1 of a pod's shared PID namespace and reaps orphans. It runs with an empty root and an
# empty network namespace, because every container can read its /proc/1/mountinfo and /proc/1/net.
$0 = '/pause';
$SIG{CHLD} = 'IGNORE';
chroot '/run/empty' or die;
print 'ready';
close STDOUT;
sleep while 1;
