/** Runs the programs that change the ownership of volume files to the containers' users. */
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { FileOwners } from '@flotilla/cri';
import { toolEnvironment } from '@flotilla/linux';

/** @param asRoot wraps an argv so that it runs as root in the containers' user namespace */
export function fileOwners(asRoot: (argv: readonly string[]) => readonly string[]): FileOwners {
  return {
    async run(argv) {
      const { code, stderr } = await runProgram(asRoot(argv), { env: toolEnvironment() });
      if (code === 0) return;
      throw new OperatingError('MOUNT_FAILED', stderr.trim() || `${argv[0]} exited with code ${code}`);
    },
  };
}
