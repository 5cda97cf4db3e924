/**
 * Runs a command in a container. It is started like the container's own process, marker included, so it dies with the
 * container.
 */
import { OperatingError, messageOf, type Clock, type Timer } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { ExecSyncResponse } from '@flotilla/cri';
import { exitCodeOfSignal, sendSignal } from '@flotilla/linux';
import type { Program } from './isolation.ts';

/** CRI's limit for each stream, in bytes. The rest is dropped. */
const outputMaxBytes = 16 << 20;
const drainMs = 1000;

export interface ExecOptions {
  readonly cmd: readonly string[];
  /** The program that runs it. */
  readonly program: Program;
  /** Milliseconds, 0 for none. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

/** @throws OperatingError `EXEC_FAILED`, `EXEC_TIMEOUT` */
export function execSync({ cmd, program, timeoutMs, clock, signal }: ExecOptions): Promise<ExecSyncResponse> {
  const { file, args, launch } = program;
  return new Promise((resolve, reject) => {
    const child = spawn(file, args, { ...launch, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
    const { pid } = child;
    const stdout = collect(child.stdout);
    const stderr = collect(child.stderr);
    let failure: OperatingError | undefined;
    let drainTimer: Timer | undefined;
    const end = (reason: OperatingError): void => {
      failure ??= reason;
      if (pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
      sendSignal(-pid, 'SIGKILL');
    };
    const timer =
      timeoutMs === 0
        ? undefined
        : clock.after(timeoutMs, () =>
            end(
              new OperatingError('EXEC_TIMEOUT', `command ${JSON.stringify(cmd)} timed out after ${timeoutMs / 1000}s`),
            ),
          );
    const abort = (): void => end(new OperatingError('EXEC_FAILED', 'the command was aborted'));
    signal?.addEventListener('abort', abort, { once: true });
    const release = (): void => {
      timer?.cancel();
      signal?.removeEventListener('abort', abort);
    };
    child.once('error', (error) => {
      release();
      reject(new OperatingError('EXEC_FAILED', messageOf(error), { cause: error }));
    });
    // A child that the command left behind may keep the pipes open, so they get only a moment to drain.
    child.once('exit', () => {
      release();
      drainTimer = clock.after(drainMs, () => {
        child.stdout.destroy();
        child.stderr.destroy();
      });
    });
    child.once('close', (code, byName) => {
      drainTimer?.cancel();
      if (failure) reject(failure);
      else resolve({ stdout: stdout(), stderr: stderr(), exit_code: byName ? exitCodeOfSignal(byName) : (code ?? 0) });
    });
    if (signal?.aborted === true) abort();
  });
}

function collect(stream: NodeJS.ReadableStream): () => Buffer {
  const chunks: Buffer[] = [];
  let size = 0;
  stream.on('data', (chunk: Buffer) => {
    if (size < outputMaxBytes) chunks.push(chunk.subarray(0, outputMaxBytes - size));
    size += chunk.length;
  });
  return () => Buffer.concat(chunks);
}
