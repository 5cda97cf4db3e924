/** A test helper that plays the attacker in a symlink race, by swapping paths in a tight loop. */

const renameat2 = process.arch === 'arm64' ? 276 : 316;

/**
 * A Perl loop that swaps pairs of paths with renameat2(2): -100 is AT_FDCWD, and 2 is RENAME_EXCHANGE. It needs no Perl
 * module, so it also runs in a container.
 */
const script = `$| = 1; print "exchanging\\n";
while (1) { syscall ${renameat2}, -100, $ARGV[2 * $_], -100, $ARGV[2 * $_ + 1], 2 for 0 .. $#ARGV / 2 }`;

/**
 * Returns a command that prints one line, and then atomically exchanges files in a tight loop until it is killed.
 * @param paths the first is exchanged with the second, the third with the fourth, and so on
 */
export function exchangeLoop(paths: readonly string[]): readonly string[] {
  return ['/usr/bin/perl', '-e', script, ...paths];
}
