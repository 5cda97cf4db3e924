/** The attacker's side of a symlink race. */

const renameat2 = process.arch === 'arm64' ? 276 : 316;

/** AT_FDCWD is -100, and RENAME_EXCHANGE is 2. Perl needs no module for this, so it also runs in a container. */
const script = `$| = 1; print "exchanging\\n";
while (1) { syscall ${renameat2}, -100, $ARGV[2 * $_], -100, $ARGV[2 * $_ + 1], 2 for 0 .. $#ARGV / 2 }`;

/**
 * Returns a command that prints one line, and then atomically exchanges files in a tight loop until it is killed.
 * @param paths the first is exchanged with the second, the third with the fourth, and so on
 */
export function exchangeLoop(paths: readonly string[]): readonly string[] {
  return ['/usr/bin/perl', '-e', script, ...paths];
}
