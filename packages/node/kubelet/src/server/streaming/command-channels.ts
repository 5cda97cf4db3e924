/**
 * Defines the streams of an exec or attach client, independently of its protocol (SPDY or WebSocket), and connects
 * those streams to a program.
 */
import type { Readable, Writable } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import type { Status } from '@flotilla/api';
import { errorMessageOf, type Clock } from '@flotilla/base';
import type { ConnectedProgram, TerminalSize } from '@flotilla/cri';

export interface CommandChannels {
  /** The standard streams of the client. Each is undefined if the client did not request it. */
  readonly stdin: Readable | undefined;
  readonly stdout: Writable | undefined;
  readonly stderr: Writable | undefined;
  /** Calls `resize` each time the size of the client's terminal changes. */
  onResize(resize: (size: TerminalSize) => void): void;
  /** Sends the program's status to the client, and ends the connection. */
  finish(status: Status): void;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
}

/** The streams that an exec or attach request asks for in its query parameters. */
export interface WantedStreams {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly tty: boolean;
}

export function wantedStreams(query: URLSearchParams): WantedStreams {
  const flag = (name: string): boolean => ['1', 'true'].includes(query.get(name) ?? '');
  const tty = flag('tty');
  // With a terminal there is no separate stderr, because all output goes to stdout.
  return { stdin: flag('input'), stdout: flag('output'), stderr: flag('error') && !tty, tty };
}

/**
 * Connects a client's streams to a program, and sends the program's exit status. Resolves when the program has exited
 * or the client has disconnected.
 */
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
    // Ignore errors on stdin. They occur only if the program has exited, and its exit status is sent below.
    pipeline(channels.stdin, program.stdin).catch(() => undefined);
  }
  // Use `allSettled`, because the output streams fail as soon as the client disconnects, which is normal and may be
  // long before the program exits.
  const outputs = Promise.allSettled([
    passOn(program.stdout, channels.stdout, signal),
    ...(program.stderr ? [passOn(program.stderr, channels.stderr, signal)] : []),
  ]);
  const status = await program.ended.then(statusOfExit, statusOfFailure);
  await outputs;
  channels.finish(status);
}

const resizePauseMs = 100;

/**
 * Returns a throttled version of `program.resize`, which applies at most one size, the newest, per `resizePauseMs`.
 * Each resize starts a process, and a client can request thousands at once.
 */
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

/**
 * Copies a program's output to the client, or discards it if the client did not request that stream. The client's
 * stream is left open, because the status message signals the program's exit.
 */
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
