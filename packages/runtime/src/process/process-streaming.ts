/** Exec, attach and port forwarding for containers that are host processes. */
import { PassThrough, type Readable } from 'node:stream';
import type { Socket } from 'node:net';
import { type Clock, OperatingError, markHandled, messageOf } from '@flotilla/base';
import { spawn, type ChildProcess } from '@flotilla/base/child-process';
import type { ConnectedProgram, StreamingService } from '@flotilla/cri';
import { exitCodeOfSignal, sendSignal } from '@flotilla/linux';
import type { ContainerProcess } from './container-process.ts';
import type { Program } from './isolation.ts';
import type { ProcessContainers } from './process-containers.ts';
import { resizeTerminal } from './terminal.ts';

export interface ProcessStreamingOptions {
  readonly containers: ProcessContainers;
  readonly clock: Clock;
  dialPod: StreamingService['dialPod'];
}

export function processStreaming({ containers, clock, dialPod }: ProcessStreamingOptions): StreamingService {
  return {
    // eslint-disable-next-line typescript/require-await -- errors of the body must reject, not throw
    async exec({ container_id: id, cmd, tty, stdin }) {
      const program = containers.find(id).programForExec({ argv: cmd, tty });
      return connectCommand(program, { tty, stdin, clock });
    },
    // eslint-disable-next-line typescript/require-await -- as above
    attach: async ({ container_id: id, stdin }) => connectContainer(containers.find(id), { stdin, clock }),
    dialPod,
  };
}

interface Visit {
  readonly stdin: boolean;
  readonly clock: Clock;
}

/** The most output that is buffered for a slow client, in bytes. The rest is dropped. */
const unreadMaxBytes = 4 << 20;

function connectContainer(container: ContainerProcess, { stdin, clock }: Visit): ConnectedProgram {
  const leader = container.leader;
  const { tty = false, stdin_once: isOnce = false } = container.record.config;
  const outputs = { stdout: new PassThrough(), stderr: new PassThrough() };
  const input = stdin ? container.write() : undefined;
  // With `stdinOnce`, the end of the client's input also ends that of the container.
  if (isOnce) input?.once('close', () => container.endInput());
  const over = new AbortController();
  const unfollow = container.follow((stream, bytes) => {
    const output = outputs[tty ? 'stdout' : stream];
    if (output.writableLength < unreadMaxBytes && !output.writableEnded) output.write(bytes);
  });
  const end = (): void => {
    unfollow();
    over.abort();
    outputs.stdout.end();
    outputs.stderr.end();
  };
  return {
    stdin: input,
    stdout: outputs.stdout,
    stderr: tty ? undefined : outputs.stderr,
    resize: (size) => void (tty && resizeTerminal(leader.pid, size, { clock, signal: over.signal })),
    // An attached client learns that the container has ended, but not its exit code, which is in the pod's status.
    ended: Promise.race([container.ended, aborted(over.signal)]).then(() => {
      end();
      return 0;
    }),
    leave() {
      end();
      input?.end();
    },
  };
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }));
}

/** After a command exits, its children's output is read until they have been silent for this long. */
const silenceMs = 1000;

function connectCommand(
  { file, args, launch }: Program,
  { tty, stdin, clock }: Visit & { readonly tty: boolean },
): ConnectedProgram {
  const hasInput = stdin || tty;
  const child = spawn(file, args, { ...launch, detached: true, stdio: [hasInput ? 'pipe' : 'ignore', 'pipe', 'pipe'] });
  const stdout = new PassThrough();
  const stderr = tty ? stdout : new PassThrough();
  child.stdout?.pipe(stdout, { end: false });
  child.stderr?.pipe(stderr, { end: false });
  child.stdin?.on('error', () => child.stdin?.destroy());
  const over = new AbortController();
  const ended = exitOf(child, clock).finally(() => {
    over.abort();
    stdout.end();
    stderr.end();
  });
  markHandled(ended);
  return {
    stdin: stdin ? (child.stdin ?? undefined) : undefined,
    stdout,
    stderr: tty ? undefined : stderr,
    resize(size) {
      if (tty && child.pid !== undefined) void resizeTerminal(child.pid, size, { clock, signal: over.signal });
    },
    ended,
    leave() {
      child.stdin?.destroy();
      child.stdout?.destroy();
      child.stderr?.destroy();
      // When a terminal closes, its programs get SIGHUP. Programs without a terminal continue.
      if (tty && child.pid !== undefined) sendSignal(-child.pid, 'SIGHUP');
    },
  };
}

/** Resolves with the exit code once all output is delivered. A command may leave children that keep its output open. */
function exitOf(child: ChildProcess, clock: Clock): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once('error', (error) => reject(new OperatingError('EXEC_FAILED', messageOf(error), { cause: error })));
    child.once('exit', (code, signal) => {
      const exitCode = signal ? exitCodeOfSignal(signal) : (code ?? 0);
      const streams = [child.stdout, child.stderr].filter((stream) => stream !== null);
      let known = -1;
      const timer = clock.every(silenceMs, () => {
        const passed = streams.reduce((sum, stream) => sum + (stream as Socket).bytesRead, 0);
        if (passed === known && !streams.some(waitsForReader)) finish();
        known = passed;
      });
      const finish = (): void => {
        timer.cancel();
        child.off('close', finish);
        for (const stream of streams) stream.destroy();
        resolve(exitCode);
      };
      child.once('close', finish);
    });
  });
}

function waitsForReader(stream: Readable): boolean {
  return stream.readableLength > 0 || stream.isPaused();
}
