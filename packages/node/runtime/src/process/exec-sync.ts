/** Collects the output of a command that runs in a container: a probe or a hook. */
import type { Readable } from 'node:stream';
import { OperatingError, sleep, type Clock } from '@flotilla/base';
import type { ExecSyncResponse } from '@flotilla/cri';
import { listDescendants, sendSignal } from '@flotilla/linux';
import type { PipedCommand } from '../stdio/piped-command.ts';

/** For each stream; the rest is dropped. The kubelet shows 10 KiB, and a pod can have many probes that never finish. */
const outputMaxBytes = 64 << 10;
const drainMs = 1000;

export interface ExecOptions {
  readonly cmd: readonly string[];
  /** Milliseconds, 0 for none. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

/** @throws OperatingError `EXEC_FAILED`, `EXEC_TIMEOUT` */
export async function execSync(
  command: PipedCommand,
  { cmd, timeoutMs, clock, signal }: ExecOptions,
): Promise<ExecSyncResponse> {
  const { pid } = command.child;
  const [stdout, stderr] = [collect(command.stdout), collect(command.stderr)];
  let failure: OperatingError | undefined;
  const kill = (reason: OperatingError): void => {
    failure ??= reason;
    // In the sandbox the command is a child that leads a process group of its own.
    if (pid !== undefined) for (const one of [pid, ...listDescendants(pid)]) sendSignal(-one, 'SIGKILL');
  };
  const timeOut = (): void =>
    kill(new OperatingError('EXEC_TIMEOUT', `command ${JSON.stringify(cmd)} timed out after ${timeoutMs / 1000}s`));
  const timer = timeoutMs === 0 ? undefined : clock.after(timeoutMs, timeOut);
  const abort = (): void => kill(new OperatingError('EXEC_FAILED', 'the command was aborted'));
  if (signal?.aborted === true) abort();
  signal?.addEventListener('abort', abort, { once: true });
  const over = new AbortController();
  try {
    const code = await command.exited.finally(() => {
      timer?.cancel();
      signal?.removeEventListener('abort', abort);
    });
    // A child that the command left behind may keep the pipes open, so they get only a moment to drain.
    await Promise.race([command.drained, sleep(clock, drainMs, over.signal)]);
    if (failure) throw failure;
    return { stdout: stdout(), stderr: stderr(), exit_code: code };
  } finally {
    over.abort();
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
