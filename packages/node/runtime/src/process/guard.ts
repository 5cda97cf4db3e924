/**
 * Kills a runtime's containers if the runtime's process is killed. A small shell script, the _guard_, reads a pipe that
 * only the runtime's process holds open. A line on the pipe means a clean shutdown; EOF without a line means that the
 * process died.
 */
import { once } from 'node:events';
import { markHandled } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { markerVariable } from './environment.ts';

export interface Guard {
  /** Makes the guard exit without killing the containers. Resolves when the guard has exited. */
  leave(): Promise<void>;
}

/**
 * The shell script that kills all containers if the runtime's process dies. Every container process has a marker
 * variable in its environment, and the script's argument is the prefix of that variable. Only the output of `grep` is
 * used, not its exit code, because `grep` fails when a process exits during the search.
 */
const program = `read -r line && exit
while files=$(grep -lzs "^$1" /proc/[0-9]*/environ); [ -n "$files" ]; do
  for file in $files; do
    pid=\${file#/proc/}
    kill -9 "\${pid%/environ}" 2>/dev/null
  done
done`;

/**
 * Starts the guard process, which kills all containers of this runtime if this process dies.
 * @param markerPrefix the prefix that the marker values of all the containers share
 */
export function startGuard(markerPrefix: string): Guard {
  const child = spawn('sh', ['-c', program, 'sh', `${markerVariable}=${markerPrefix}`], {
    env: toolEnvironment(),
    // The guard is detached so that a signal to this process's group does not kill it too.
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const exited = once(child, 'exit');
  markHandled(exited);
  // Write errors are ignored, because the guard may already have exited.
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
