/** The streams between a client and a program, the same for each protocol of clients, and the function that joins them. */
import type { Readable, Writable } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import type { Status } from '@flotilla/api';
import { errorMessageOf, type Clock } from '@flotilla/base';
import type { ConnectedProgram, TerminalSize } from '@flotilla/cri';

export interface CommandChannels {
  /** Undefined for a stream that the client did not request. */
  readonly stdin: Readable | undefined;
  readonly stdout: Writable | undefined;
  readonly stderr: Writable | undefined;
  /** Calls `resize` each time the size of the client's terminal changes. */
  onResize(resize: (size: TerminalSize) => void): void;
  /** Sends the program's status to the client, and ends the connection. */
  finish(status: Status): void;
  /** Aborted when the client is gone. */
  readonly signal: AbortSignal;
}

/** The streams that a request asks for, as its query says. */
export interface WantedStreams {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly tty: boolean;
}

export function wantedStreams(query: URLSearchParams): WantedStreams {
  const flag = (name: string): boolean => ['1', 'true'].includes(query.get(name) ?? '');
  const tty = flag('tty');
  // A terminal has one output.
  return { stdin: flag('input'), stdout: flag('output'), stderr: flag('error') && !tty, tty };
}

/** Resolves when the program has ended, or the client is gone. */
export async function joinProgram(
  channels: CommandChannels,
  starting: Promise<ConnectedProgram>,
  clock: Clock,
): Promise<void> {
  const { signal } = channels;
  let program: ConnectedProgram;
  try {
    program = await starting;
  } catch (error) {
    return channels.finish(statusOfFailure(error));
  }
  signal.addEventListener('abort', () => program.leave(), { once: true });
  if (signal.aborted) program.leave();
  channels.onResize(pacedResize(program, clock));
  if (channels.stdin && program.stdin) {
    // This fails only when the program has ended, and its status is sent below.
    pipeline(channels.stdin, program.stdin).catch(() => undefined);
  }
  // A client may be gone long before its program ends: its outputs then fail at once, and that is not an error.
  const outputs = Promise.allSettled([
    passOn(program.stdout, channels.stdout, signal),
    ...(program.stderr ? [passOn(program.stderr, channels.stderr, signal)] : []),
  ]);
  const status = await program.ended.then(statusOfExit, statusOfFailure);
  await outputs;
  channels.finish(status);
}

const resizePauseMs = 100;

/** A resize starts a process, and a client can ask for thousands at once. So a pause follows each, and then only the newest size counts. */
function pacedResize(program: ConnectedProgram, clock: Clock): (size: TerminalSize) => void {
  let isPaused = false;
  let newest: TerminalSize | undefined;
  const passNewest = (): void => {
    isPaused = newest !== undefined;
    if (!newest) return;
    program.resize(newest);
    newest = undefined;
    clock.after(resizePauseMs, passNewest, { unref: true });
  };
  return (size) => {
    newest = size;
    if (!isPaused) passNewest();
  };
}

/** Passes output on. The client's stream stays open at the end, because the status reports the end of the program. */
async function passOn(from: Readable, to: Writable | undefined, signal: AbortSignal): Promise<void> {
  if (!to) {
    from.resume();
    return finished(from, { signal });
  }
  await pipeline(from, to, { signal, end: false });
}

const success: Status = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Success' };

function statusOfExit(exitCode: number): Status {
  if (exitCode === 0) return success;
  return {
    ...success,
    status: 'Failure',
    message: `command terminated with non-zero exit code: exit status ${exitCode}`,
    reason: 'NonZeroExitCode',
    details: { causes: [{ reason: 'ExitCode', message: String(exitCode) }] },
  } as Status;
}

function statusOfFailure(error: unknown): Status {
  const message = `error executing command in container: ${errorMessageOf(error)}`;
  return { ...success, status: 'Failure', message, reason: 'InternalError', code: 500 } as Status;
}
