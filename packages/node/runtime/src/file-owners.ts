/** Runs the commands that change the ownership of volume files to the users that containers run as. */
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { FileOwners } from '@flotilla/cri';
import { type UserNamespace, toolEnvironment } from '@flotilla/linux';

/**
 * Returns a runner for commands that change file ownership.
 * @param users the containers' user namespace, in which the commands run. Default: the kubelet's user namespace.
 */
export function fileOwners(users?: UserNamespace): FileOwners {
  return {
    async run(argv, id) {
      users?.checkIds([id]);
      const { code, stderr } = await runProgram(users?.command(argv) ?? argv, { env: toolEnvironment() });
      if (code === 0) return;
      throw new OperatingError('MOUNT_FAILED', stderr.trim() || `${argv[0]} exited with code ${code}`);
    },
  };
}
