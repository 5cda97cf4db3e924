/** Implements exec, attach and port forwarding for the process and sandbox runtimes. */
import { once } from 'node:events';
import { PassThrough, type Readable } from 'node:stream';
import type { Socket } from 'node:net';
import { type Clock, type Timer, markHandled } from '@flotilla/base';
import type { ConnectedProgram, StreamingService } from '@flotilla/cri';
import { listDescendants, sendSignal } from '@flotilla/linux';
import type { OutputFollower } from '../stdio/log-client.ts';
import type { PipedCommand } from '../stdio/piped-command.ts';
import type { ContainerProcess } from './container-process.ts';
import type { ProcessContainers } from './process-containers.ts';
import { resizeTerminal } from './terminal.ts';

export interface ProcessStreamingOptions {
  readonly containers: ProcessContainers;
  readonly clock: Clock;
  dialPod: StreamingService['dialPod'];
}

export function processStreaming({ containers, clock, dialPod }: ProcessStreamingOptions): StreamingService {
  return {
    async exec({ container_id: id, cmd, tty, stdin, user, has_file_rights: hasFileRights }) {
      const command = await containers
        .find(id)
        .exec({ argv: cmd, tty, user, hasFileRights }, { hasStdin: stdin || tty });
      return connectCommand(command, { tty, stdin, clock });
    },
    attach: async ({ container_id: id, stdin, lossless = false }) =>
      await connectContainer(containers.find(id), { stdin, lossless, clock }),
    signal: async ({ container_id: id, signal }) => containers.find(id).signal(signal),
    setPaused: async ({ container_id: id, paused }) => await containers.find(id)[paused ? 'pause' : 'resume'](),
    findProcesses: ({ container_id: id }) => containers.find(id).roots,
    dialPod,
  };
}

interface Visit {
  readonly stdin: boolean;
  readonly clock: Clock;
}

/** Maximum output, in bytes, that is buffered for a slow attach client. Further output is dropped. */
const unreadMaxBytes = 4 << 20;

async function connectContainer(
  container: ContainerProcess,
  { stdin, lossless, clock }: Visit & { readonly lossless: boolean },
): Promise<ConnectedProgram> {
  const { leader, stdio } = container;
  const { tty = false, stdin_once: isOnce = false } = container.record.config;
  const outputs = { stdout: new PassThrough(), stderr: new PassThrough() };
  const over = new AbortController();
  const receive: OutputFollower = (stream, bytes) => {
    const output = outputs[tty ? 'stdout' : stream];
    if ((lossless || output.writableLength < unreadMaxBytes) && !output.writableEnded) output.write(bytes);
  };
  const awaitCapacity = (): Promise<unknown> => {
    const full = Object.values(outputs).filter((output) => output.writableNeedDrain);
    return Promise.all(full.map((output) => once(output, 'drain', { signal: over.signal })));
  };
  const unfollow = await stdio.follow(receive, lossless ? awaitCapacity : undefined);
  const input = stdin ? stdio.write() : undefined;
  // With `stdinOnce`, the container's stdin is closed when the client closes its input.
  if (isOnce) input?.once('close', () => markHandled(stdio.closeStdin()));
  // Otherwise that ends the session, as with containerd and Docker. The container gets a moment to answer the last input.
  else input?.once('finish', () => clock.after(silenceMs, () => over.abort(), { unref: true }));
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
    // An attach session always ends with code 0. The container's real exit code is reported in the pod's status.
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

/**
 * After a command has exited, output from its background children is still forwarded until there has been none for this
 * long.
 */
const silenceMs = 1000;

/** Connects a client to a command that was spawned on this machine. */
export function connectCommand(
  command: PipedCommand,
  { tty, stdin, clock }: Visit & { readonly tty: boolean },
): ConnectedProgram {
  const { child } = command;
  const stdout = new PassThrough();
  const stderr = tty ? stdout : new PassThrough();
  command.stdout.pipe(stdout, { end: false });
  command.stderr.pipe(stderr, { end: false });
  const over = new AbortController();
  const ended = exitOf(command, clock).finally(() => {
    over.abort();
    stdout.end();
    stderr.end();
  });
  markHandled(ended);
  return {
    stdin: stdin ? command.stdin : undefined,
    stdout,
    stderr: tty ? undefined : stderr,
    resize(size) {
      if (tty && child.pid !== undefined) void resizeTerminal(child.pid, size, { clock, signal: over.signal });
    },
    ended,
    leave() {
      command.stdin?.destroy();
      command.stdout.destroy();
      command.stderr.destroy();
      // A command on a terminal gets SIGHUP when the client disconnects. A command without a terminal keeps running.
      if (tty && child.pid !== undefined) hangUp(child.pid);
    },
  };
}

/**
 * Sends SIGHUP to a command that runs under `script`. util-linux's `script` blocks SIGHUP, so the signal is also sent
 * to its child, which leads the terminal's session.
 */
function hangUp(pid: number): void {
  for (const leader of [pid, ...listDescendants(pid).slice(0, 1)]) sendSignal(-leader, 'SIGHUP');
}

/**
 * Resolves to the command's exit code once all its output has been delivered. If background children keep the output
 * open, it is closed after a period of silence.
 */
async function exitOf({ exited, drained, stdout, stderr }: PipedCommand, clock: Clock): Promise<number> {
  const streams = [stdout, stderr];
  const destroy = (): void => streams.forEach((stream) => stream.destroy());
  let timer: Timer | undefined;
  try {
    const exitCode = await exited;
    let known = -1;
    timer = clock.every(silenceMs, () => {
      const passed = streams.reduce((sum, stream) => sum + (stream as Socket).bytesRead, 0);
      if (passed === known && !streams.some(waitsForReader)) destroy();
      known = passed;
    });
    await drained;
    return exitCode;
  } finally {
    timer?.cancel();
    destroy();
  }
}

function waitsForReader(stream: Readable): boolean {
  return stream.readableLength > 0 || stream.isPaused();
}
