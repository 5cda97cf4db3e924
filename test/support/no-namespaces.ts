/**
 * Simulates a machine on which the sandbox runtime cannot start because it may not create Linux namespaces, such as a
 * container with Docker's default seccomp profile.
 */
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Writes a wrapper program named `node` into `directory`, and returns its path. The wrapper runs the current Node.js
 * binary under a seccomp filter that makes `unshare` fail with EPERM, also in all child processes.
 */
export function writeNodeWithoutNamespaces(directory: string): string {
  const [prctl, unshare] = process.arch === 'arm64' ? [167, 97] : [157, 272];
  const script = `#!/usr/bin/perl
# Load the number of the call, compare it, and return EPERM or allow the call.
my $filter = pack '(SCCL)*', 0x20, 0, 0, 0, 0x15, 0, 1, ${unshare}, 0x06, 0, 0, 0x50001, 0x06, 0, 0, 0x7fff0000;
my $program = pack 'Sx6P', 4, $filter;
# PR_SET_NO_NEW_PRIVS, then PR_SET_SECCOMP with SECCOMP_MODE_FILTER.
syscall(${prctl}, 38, 1, 0, 0, 0) == 0 && syscall(${prctl}, 22, 2, $program, 0, 0) == 0 or die "seccomp: $!";
exec '${process.execPath}', @ARGV;
`;
  const path = join(directory, 'node');
  writeFileSync(path, script);
  chmodSync(path, 0o755);
  return path;
}
