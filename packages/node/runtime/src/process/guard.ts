/**
 * Kills a runtime's containers when its process is killed. A small program, the _guard_, reads a pipe that only that
 * process holds open. A line on the pipe means a clean shutdown; EOF without a line means that the process died.
 */
import { once } from 'node:events';
import { markHandled } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { markerVariable } from './environment.ts';

export interface Guard {
  /** Leaves the containers running. Resolves when the guard has exited. */
  leave(): Promise<void>;
}

/**
 * The first argument is the beginning of an entry in the environment of each container's process. `grep` fails when
 * other processes exit during the search, so only its output is used, not its exit code.
 */
const program = `read -r line && exit
while files=$(grep -lzs "^$1" /proc/[0-9]*/environ); [ -n "$files" ]; do
  for file in $files; do
    pid=\${file#/proc/}
    kill -9 "\${pid%/environ}" 2>/dev/null
  done
done`;

/** @param markerPrefix the common prefix of all containers' markers */
export function startGuard(markerPrefix: string): Guard {
  const child = spawn('sh', ['-c', program, 'sh', `${markerVariable}=${markerPrefix}`], {
    env: toolEnvironment(),
    // A signal to the owner's process group must not reach the guard.
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const exited = once(child, 'exit');
  markHandled(exited);
  // The guard may exit before its owner.
  child.stdin.on('error', () => child.stdin.destroy());
  child.unref();
  return {
    async leave() {
      child.ref();
      child.stdin.end('leave\n');
      await exited;
    },
  };
}
