/**
 * Manages the stdin, stdout and stderr of a container's main process. The node's log process reads stdout and stderr.
 * The shell that waits for the container's main process (`../process/waiter.ts`) and the runtime also hold read ends,
 * so a container never gets SIGPIPE: while no log process runs, the container blocks on a full pipe. The runtime and
 * the log process each hold a write end of stdin.
 *
 * As under containerd, the pipes are anonymous, and other processes open them through /proc. Where that is not
 * possible, FIFOs in the container's state directory are used instead.
 */
import { closeSync, existsSync, mkdirSync, openSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Writable } from 'node:stream';
import { OperatingError, tolerate } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { LogLimits } from '@flotilla/cri';
import { findTool } from '@flotilla/linux';
import type { AwaitCapacity, LogClient, OutputFollower } from './log-client.ts';
import { type PipePool, openReader, openWriter, pathOfPipe, writeToPipe } from './pipes.ts';

/** The pipe pool, log client and log limits that all containers of a runtime share. */
export interface NodeStdio {
  readonly pipes: PipePool;
  readonly logs: LogClient;
  readonly limits: LogLimits;
}

export interface StdioOptions extends NodeStdio {
  readonly id: string;
  /** The container's state directory. */
  readonly directory: string;
  /** The path of the container's log file, or an empty string if the output reaches only attached clients. */
  readonly logPath: string;
  readonly hasStdin: boolean;
}

/**
 * The file descriptors on which the parent shell of a container's main process keeps the container's stdio pipes open.
 * A restarted runtime reopens the pipes through them.
 */
const waiterDescriptors = { stdin: 0, stdout: 8, stderr: 9 } as const;

/** The log of a container that has none. Its limit is out of reach, so that the log process never rotates the device. */
// oxlint-disable-next-line flotilla/finite-limit -- nothing is stored
const noLog = { logPath: '/dev/null', limits: { logMaxBytes: Number.MAX_SAFE_INTEGER, logMaxFiles: 1 } };

type Stream = keyof typeof waiterDescriptors;
type Descriptor = number | 'ignore';

/** The file descriptors with which a container's waiter process is spawned. */
export interface ChildDescriptors {
  readonly stdio: readonly [Descriptor, Descriptor, Descriptor];
  /** The read ends of the stdout and stderr pipes, which the waiter process keeps open. */
  readonly readers: readonly [Descriptor, Descriptor];
}

export class ContainerStdio {
  readonly #options: StdioOptions;
  /** The pipe ends that the runtime holds open: the write end of stdin, and the read ends of stdout and stderr. */
  readonly #held = new Map<Stream, number>();

  constructor(options: StdioOptions) {
    this.#options = options;
  }

  /**
   * Creates the container's pipes, starts logging its output, and calls `spawn` with the descriptors.
   * @throws OperatingError `PIPE_FAILED` if the pipes cannot be created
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

  /** Reopens the pipes of a container that an earlier runtime process started. */
  adopt(waiterPid: number): void {
    for (const stream of this.#streams) {
      const path = this.#fifoOf(stream) ?? `/proc/${waiterPid}/fd/${waiterDescriptors[stream]}`;
      if (stream === 'stdin' && existsSync(this.#stdinClosedPath)) continue;
      // These errors are ignored because they mean that the container has just exited.
      tolerate(['ENOENT', 'ESRCH', 'EACCES', 'ENXIO'], () =>
        this.#held.set(stream, stream === 'stdin' ? openWriter(path) : openReader(path)),
      );
    }
    this.#openLog();
  }

  /**
   * Passes the container's output to `receive`, starting at the moment when the returned promise resolves.
   * @returns a function that unsubscribes
   */
  follow(receive: OutputFollower, awaitCapacity?: AwaitCapacity): Promise<() => void> {
    return this.#options.logs.follow(this.#options.id, receive, awaitCapacity);
  }

  /**
   * Returns a stream that writes to the container's stdin, or undefined if the container has no stdin or stdin has been
   * closed.
   */
  write(): Writable | undefined {
    return this.#held.has('stdin') ? writeToPipe(this.#pathOf('stdin')) : undefined;
  }

  /**
   * Closes the container's stdin. The container reads EOF once all attached clients have closed their streams too.
   * Rejects if the closing cannot be recorded on disk. In that case, stdin stays closed only until a restarted runtime
   * adopts the container.
   */
  async closeStdin(): Promise<void> {
    if (!this.#held.has('stdin')) return;
    await this.#options.logs.closeStdin(this.#options.id);
    this.#release('stdin');
    closeSync(openSync(this.#stdinClosedPath, 'w'));
  }

  /**
   * Waits until all of the container's output is in its log, and closes the pipes. Call this after the container has
   * exited.
   */
  async finish(): Promise<void> {
    await this.#options.logs.finish(this.#options.id);
    this.close();
  }

  /** Closes the pipe ends that the runtime holds. It is safe to call more than once. */
  close(): void {
    for (const stream of this.#held.keys()) this.#release(stream);
  }

  get #streams(): readonly Stream[] {
    return this.#options.hasStdin ? ['stdin', 'stdout', 'stderr'] : ['stdout', 'stderr'];
  }

  /** The path of a marker file that records that stdin was closed, so that a restarted runtime does not reopen it. */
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
    if (!this.#held.has('stderr')) return;
    if (logPath !== '') {
      mkdirSync(dirname(logPath), { recursive: true });
      closeSync(openSync(logPath, 'a', 0o640));
    }
    const stdin = this.#held.has('stdin') && { stdin: this.#pathOf('stdin') };
    logs.open({
      id,
      ...(logPath === '' ? noLog : { logPath, limits }),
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
    const { code, stderr } = await runProgram([findTool('mkfifo') ?? 'mkfifo', '-m', '600', ...paths]);
    if (code !== 0) throw new OperatingError('PIPE_FAILED', `failed to create the container's pipes: ${stderr.trim()}`);
    return paths.map(openReader);
  }
}

/**
 * Returns true if other processes of this user can open this process's descriptors through /proc. That is not possible
 * on systems other than Linux, or if the Node.js binary has file capabilities, which makes its /proc entries belong to
 * root.
 */
function hasPublicProc(): boolean {
  return process.platform === 'linux' && statSync('/proc/self/fd').uid === process.geteuid?.();
}
