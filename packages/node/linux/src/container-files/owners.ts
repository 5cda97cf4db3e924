/**
 * Runs the Perl script `owners.pl` on files that belong to a user's subordinate IDs. The script counts those files,
 * removes them, or changes their owners.
 */
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { perlProgram } from '../perl/programs.ts';
import { toolEnvironment } from '../tools.ts';
import { unshareCommand } from '../user-namespace.ts';

/**
 * Runs an action of `owners.pl` as root in a user namespace with the cluster's ID mapping, and returns its output.
 * @throws OperatingError `OWNERS_FAILED` if the script fails or is killed
 */
export async function runOwnersAction(action: string, args: readonly string[], signal?: AbortSignal): Promise<string> {
  const perl = ['perl', '-e', perlProgram('owners'), '--', action, ...args];
  const options = { env: toolEnvironment(), ...(signal && { signal }) };
  const { code, stdout, stderr } = await runProgram([...unshareCommand(), ...perl], options);
  signal?.throwIfAborted();
  if (code !== 0) throw new OperatingError('OWNERS_FAILED', stderr.trim() || 'the operation was interrupted');
  return stdout;
}
