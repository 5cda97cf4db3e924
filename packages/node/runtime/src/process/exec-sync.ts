/**
 * Implements CRI's `ExecSync`: waits for a command that runs in a container, such as a probe or a lifecycle hook, and
 * collects its output.
 */
import type { Readable } from 'node:stream';
import { type Clock, OperatingError, atIterationEnd, within } from '@flotilla/base';
import type { ExecSyncResponse } from '@flotilla/cri';
import { listDescendants, sendSignal } from '@flotilla/linux';
import type { PipedCommand } from '../stdio/piped-command.ts';

/**
 * Maximum output that is kept from each of stdout and stderr; the rest is dropped. The limit is low because the kubelet
 * shows only 10 KiB anyway, and a pod can have many exec probes that buffer output and never finish.
 */
const outputMaxBytes = 64 << 10;
const drainMs = 1000;

export interface ExecOptions {
  readonly cmd: readonly string[];
  /** The timeout in milliseconds, or 0 for no timeout. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Waits for a spawned command to exit, and returns its output and exit code.
 * @throws OperatingError `EXEC_TIMEOUT` if the command times out, or `EXEC_FAILED` if it fails to run or is aborted
 */
export async function execSync(
  command: PipedCommand,
  { cmd, timeoutMs, clock, signal }: ExecOptions,
): Promise<ExecSyncResponse> {
  const { pid } = command.child;
  const [stdout, stderr] = [collect(command.stdout), collect(command.stderr)];
  let failure: OperatingError | undefined;
  const kill = (reason: OperatingError): void => {
    failure ??= reason;
    // The process groups of all descendants are killed too, because in the sandbox runtime the command is a child
    // process that leads a separate process group.
    if (pid !== undefined) for (const one of [pid, ...listDescendants(pid)]) sendSignal(-one, 'SIGKILL');
  };
  const timeOut = (): void =>
    kill(new OperatingError('EXEC_TIMEOUT', `command ${JSON.stringify(cmd)} timed out after ${timeoutMs / 1000}s`));
  const timer = timeoutMs === 0 ? undefined : clock.after(timeoutMs, timeOut);
  const abort = (): void => kill(new OperatingError('EXEC_FAILED', 'the command was aborted'));
  if (signal?.aborted === true) abort();
  signal?.addEventListener('abort', abort, { once: true });
  try {
    const code = await command.exited.finally(() => {
      timer?.cancel();
      signal?.removeEventListener('abort', abort);
    });
    // The wait for the remaining output is limited, because a background child of the command may keep the pipes open.
    // After a stall, timers fire before pipes are read, hence the extra iteration of the event loop.
    const isDrained = await within(
      command.drained.then(() => true),
      { clock, timeoutMs: drainMs },
    );
    if (!isDrained) await new Promise<void>(atIterationEnd);
    if (failure) throw failure;
    // The sandbox's launcher (`init-process.pl`) looks the program up only inside the container.
    const denied = `exec: "${cmd[0]}": permission denied`;
    const launchFailure = code === 126 ? denied : `"${cmd[0]}": executable file not found in the container`;
    if ((code === 126 || code === 127) && stderr().toString().trim() === launchFailure)
      throw new OperatingError('EXEC_FAILED', launchFailure);
    return { stdout: stdout(), stderr: stderr(), exit_code: code };
  } finally {
    command.stdout.destroy();
    command.stderr.destroy();
  }
}

function collect(stream: Readable): () => Buffer {
  const chunks: Buffer[] = [];
  let size = 0;
  stream.on('data', (chunk: Buffer) => {
    if (size < outputMaxBytes) chunks.push(chunk.subarray(0, outputMaxBytes - size));
    size += chunk.length;
  });
  return () => Buffer.concat(chunks);
}
