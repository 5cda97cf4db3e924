/**
 * The stdin, stdout and stderr of a container's main process. The log process drains stdout and stderr. The container's
 * waiter (`../process/waiter.ts`) and the runtime hold read ends too, so a container never gets SIGPIPE: while there is
 * no log process, it blocks on a full pipe. The runtime and the log process each hold a write end of stdin.
 *
 * The pipes are anonymous, as under containerd, and other processes open them through /proc. Where that is not
 * possible they are FIFOs in the container's directory.
 */
import { closeSync, existsSync, mkdirSync, openSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Writable } from 'node:stream';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { LogLimits } from '@flotilla/cri';
import { findTool } from '@flotilla/linux';
import type { AwaitCapacity, LogClient, OutputFollower } from './log-client.ts';
import { type PipePool, openReader, openWriter, pathOfPipe, writeToPipe } from './pipes.ts';

/** The parts of a runtime that all its containers share. */
export interface NodeStdio {
  readonly pipes: PipePool;
  readonly logs: LogClient;
  readonly limits: LogLimits;
}

export interface StdioOptions extends NodeStdio {
  readonly id: string;
  /** The container's directory. */
  readonly directory: string;
  /** Undefined: the output is discarded. */
  readonly logPath: string | undefined;
  readonly hasStdin: boolean;
}

/** The descriptors of a container's waiter. */
const waiterDescriptors = { stdin: 0, stdout: 8, stderr: 9 } as const;

type Stream = keyof typeof waiterDescriptors;
type Descriptor = number | 'ignore';

/** The descriptors that a container is spawned with. */
export interface ChildDescriptors {
  readonly stdio: readonly [Descriptor, Descriptor, Descriptor];
  /** The read ends of stdout and stderr, for the waiter. */
  readonly readers: readonly [Descriptor, Descriptor];
}

export class ContainerStdio {
  readonly #options: StdioOptions;
  /** The runtime's own ends: it writes to stdin, and could read the others. */
  readonly #held = new Map<Stream, number>();

  constructor(options: StdioOptions) {
    this.#options = options;
  }

  /**
   * Creates the pipes, calls `spawn` with them, and starts the log.
   * @throws OperatingError `PIPE_FAILED`
   */
  async create(spawn: (descriptors: ChildDescriptors) => Promise<void>): Promise<void> {
    const streams = this.#streams;
    const readers = await (hasPublicProc() ? this.#options.pipes.take(streams.length) : this.#makeFifos());
    const passed = new Map<Stream, number>();
    try {
      for (const [index, stream] of streams.entries()) this.#held.set(stream, readers[index] ?? -1);
      for (const [stream, reader] of this.#held) {
        const writer = openWriter(this.#pathOf(stream));
        this.#held.set(stream, stream === 'stdin' ? writer : reader);
        passed.set(stream, stream === 'stdin' ? reader : writer);
      }
      this.#openLog();
      await spawn({
        stdio: [passed.get('stdin') ?? 'ignore', passed.get('stdout') ?? 'ignore', passed.get('stderr') ?? 'ignore'],
        readers: [this.#held.get('stdout') ?? 'ignore', this.#held.get('stderr') ?? 'ignore'],
      });
    } finally {
      for (const fd of passed.values()) closeSync(fd);
    }
  }

  /** Opens the pipes of a container that an earlier runtime started. */
  adopt(waiterPid: number): void {
    for (const stream of this.#streams) {
      const path = this.#fifoOf(stream) ?? `/proc/${waiterPid}/fd/${waiterDescriptors[stream]}`;
      if (stream === 'stdin' && existsSync(this.#stdinClosedPath)) continue;
      try {
        this.#held.set(stream, stream === 'stdin' ? openWriter(path) : openReader(path));
      } catch (error) {
        // The container has exited just now.
        if (!['ENOENT', 'ESRCH', 'EACCES', 'ENXIO'].includes(errorCodeOf(error) ?? '')) throw error;
      }
    }
    this.#openLog();
  }

  /**
   * Streams the container's output, from the moment that the promise resolves.
   * @returns a function that unsubscribes
   */
  follow(receive: OutputFollower, awaitCapacity?: AwaitCapacity): Promise<() => void> {
    return this.#options.logs.follow(this.#options.id, receive, awaitCapacity);
  }

  /** Undefined if the container has no stdin, or if it was closed. */
  write(): Writable | undefined {
    return this.#held.has('stdin') ? writeToPipe(this.#pathOf('stdin')) : undefined;
  }

  /**
   * The container reads EOF once its attached clients have finished too. Rejects if that cannot be recorded; stdin is
   * closed all the same, until the next runtime adopts the container.
   */
  async closeStdin(): Promise<void> {
    if (!this.#held.has('stdin')) return;
    await this.#options.logs.closeStdin(this.#options.id);
    this.#release('stdin');
    closeSync(openSync(this.#stdinClosedPath, 'w'));
  }

  /** Resolves when the log is complete. Call it after the container has exited. */
  async finish(): Promise<void> {
    const { logs, id, logPath } = this.#options;
    if (logPath !== undefined) await logs.finish(id);
    this.close();
  }

  /** Closes the runtime's own ends. Idempotent. */
  close(): void {
    for (const stream of this.#held.keys()) this.#release(stream);
  }

  get #streams(): readonly Stream[] {
    const { hasStdin, logPath } = this.#options;
    return [
      ...(hasStdin ? (['stdin'] as const) : []),
      ...(logPath === undefined ? [] : (['stdout', 'stderr'] as const)),
    ];
  }

  /** Tells the next runtime not to open stdin again. */
  get #stdinClosedPath(): string {
    return join(this.#options.directory, 'stdin-closed');
  }

  #release(stream: Stream): void {
    const fd = this.#held.get(stream);
    if (fd !== undefined) closeSync(fd);
    this.#held.delete(stream);
  }

  #openLog(): void {
    const { logs, id, logPath, limits } = this.#options;
    if (logPath === undefined || !this.#held.has('stderr')) return;
    mkdirSync(dirname(logPath), { recursive: true });
    closeSync(openSync(logPath, 'a', 0o640));
    const stdin = this.#held.has('stdin') && { stdin: this.#pathOf('stdin') };
    logs.open({
      id,
      logPath,
      limits,
      pipes: { ...stdin, stdout: this.#pathOf('stdout'), stderr: this.#pathOf('stderr') },
    });
  }

  #pathOf(stream: Stream): string {
    return this.#fifoOf(stream) ?? pathOfPipe(this.#held.get(stream) ?? -1);
  }

  #fifoOf(stream: Stream): string | undefined {
    const path = resolve(this.#options.directory, stream);
    return existsSync(path) ? path : undefined;
  }

  async #makeFifos(): Promise<readonly number[]> {
    const paths = this.#streams.map((stream) => resolve(this.#options.directory, stream));
    if (paths.length === 0) return [];
    const { code, stderr } = await runProgram([findTool('mkfifo') ?? 'mkfifo', '-m', '600', ...paths]);
    if (code !== 0) throw new OperatingError('PIPE_FAILED', `failed to create the container's pipes: ${stderr.trim()}`);
    return paths.map(openReader);
  }
}

/** False on systems other than Linux, and for a Node binary with file capabilities, whose /proc belongs to root. */
function hasPublicProc(): boolean {
  return process.platform === 'linux' && statSync('/proc/self/fd').uid === process.geteuid?.();
}
