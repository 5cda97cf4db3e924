/**
 * The runtime's client for the node's log process (`log-process.cts`). It starts that process when the first container
 * starts, and restarts it if it dies. After each reconnect, the client asks the process to open each current log again,
 * and resends all unanswered requests.
 */
import { once } from 'node:events';
import { Socket } from 'node:net';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Clock, type Logger, type NextRound, assert, errorMessageOf, repeat, within } from '@flotilla/base';
import { findNodeProgram, spawn } from '@flotilla/base/child-process';
import type { LogStream } from '@flotilla/cri';
import { type ServiceOptions, connectIfListening, outsideService } from '@flotilla/linux';
import type { LogReply, LogRequest, OpenLog } from './log-protocol.ts';

/** A callback that receives a container's output as it is written, including partial lines. */
export type OutputFollower = (stream: LogStream, bytes: Buffer) => void;

/**
 * A callback that resolves when a subscriber can accept more output. Until then the container's pipes are not read,
 * which applies backpressure.
 */
export type AwaitCapacity = () => Promise<unknown>;

export interface LogClientOptions extends ServiceOptions {
  /** The runtime's state directory, which contains the Unix socket of the log process. */
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Log {
  request: OpenLog;
  readonly followers: Map<OutputFollower, AwaitCapacity | undefined>;
}

/**
 * The path of the log process's script. The relative path also works in the bundled package, which has this file next
 * to its scripts.
 */
const programPath = fileURLToPath(new URL('./log-process.cjs', import.meta.url));
/**
 * Node.js flags that keep the log process small. Without them, a flood of output would grow V8's young generation to 32
 * MiB.
 */
const nodeFlags = ['--max-semi-space-size=1', '--v8-pool-size=1'];
const socketName = 'log.sock';
const restartDelayMs = 200;
/**
 * Maximum wait for a reply from the log process. Without a limit, a hung log process would block a container's exit or
 * the kubelet's shutdown.
 */
const replyTimeoutMs = 20_000;

export class LogClient {
  readonly #options: LogClientOptions;
  readonly #logs = new Map<string, Log>();
  readonly #unanswered = new Map<number, { readonly request: LogRequest; readonly answered: () => void }>();
  readonly #closed = new AbortController();
  #sequence = 0;
  #socket: Socket | undefined;
  #running: Promise<void> | undefined;

  constructor(options: LogClientOptions) {
    this.#options = options;
  }

  /**
   * Asks the log process to start logging a container's output. The pipes must stay open at their paths until `finish`
   * or `close` has resolved.
   */
  open(request: OpenLog): void {
    this.#logs.set(request.id, { request, followers: new Map() });
    this.#send({ type: 'open', ...request });
  }

  /** Ends a container's log, and resolves when all of the container's output has been written to it. */
  async finish(id: string): Promise<void> {
    await this.#call({ type: 'finish', id });
    this.#logs.delete(id);
  }

  /** Asks the log process to close its write end of a container's stdin, and resolves when it has done so. */
  closeStdin(id: string): Promise<void> {
    const log = this.#logs.get(id);
    if (!log) return Promise.resolve();
    const { stdout, stderr } = log.request.pipes;
    log.request = { ...log.request, pipes: { stdout, stderr } };
    return this.#call({ type: 'close-stdin', id });
  }

  /**
   * Passes a container's output to `receive`, starting at the moment when the returned promise resolves.
   * @param awaitCapacity provides backpressure. Without it, output is dropped if this process does not keep up.
   * @returns a function that unsubscribes
   */
  async follow(id: string, receive: OutputFollower, awaitCapacity?: AwaitCapacity): Promise<() => void> {
    const followers = this.#logs.get(id)?.followers;
    followers?.set(receive, awaitCapacity);
    await this.#call(this.#followRequest(id));
    return () => {
      if (followers?.delete(receive) !== true) return;
      if (followers.size === 0) this.#send({ type: 'unfollow', id });
      else if (awaitCapacity) this.#send(this.#followRequest(id));
    };
  }

  /**
   * Disconnects from the log process. That process keeps running if it still logs for any container; otherwise it has
   * exited when this resolves.
   */
  async close(): Promise<void> {
    this.#closed.abort();
    this.#socket?.end();
    if (this.#running) await this.#within(this.#running);
    this.#socket?.destroy();
    for (const { answered } of this.#unanswered.values()) answered();
  }

  #pacersOf(id: string): readonly AwaitCapacity[] {
    return [...(this.#logs.get(id)?.followers.values() ?? [])].filter((one) => one !== undefined);
  }

  #followRequest(id: string): LogRequest {
    return { type: 'follow', id, ...(this.#pacersOf(id).length > 0 && { isPaced: true }) };
  }

  async #call(request: LogRequest): Promise<void> {
    if (this.#closed.signal.aborted) return;
    const sequence = ++this.#sequence;
    const answer = new Promise<void>((answered) => this.#unanswered.set(sequence, { request, answered }));
    this.#send(request);
    this.#send({ type: 'sync', sequence });
    await this.#within(answer);
    this.#unanswered.delete(sequence);
  }

  async #within(reply: Promise<void>): Promise<void> {
    const { clock, logger } = this.#options;
    if (
      !(await within(
        reply.then(() => true),
        { clock, timeoutMs: replyTimeoutMs },
      ))
    )
      logger.warn('the log process is stuck');
  }

  #send(request: LogRequest): void {
    if (this.#socket?.writable === true) this.#socket.write(`${JSON.stringify(request)}\n`);
    if (!this.#closed.signal.aborted) this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    const { directory, clock, logger } = this.#options;
    const { signal } = this.#closed;
    const round = async (): Promise<NextRound> => {
      try {
        await this.#serve(
          (await connectIfListening(join(directory, socketName))) ?? (await startLogProcess(this.#options)),
        );
        if (!signal.aborted) logger.warn('the log process exited; restarting it');
        return undefined;
      } catch (error) {
        logger.error('failed to start the log process', { reason: errorMessageOf(error) });
        return { delayMs: 10 * restartDelayMs };
      }
    };
    await repeat(round, { clock, signal, periodMs: restartDelayMs });
  }

  /**
   * Serves a new connection to the log process: asks the process to open each log again, resends the unanswered
   * requests, and handles the replies. Resolves when the connection closes.
   */
  #serve(socket: Socket): Promise<void> {
    this.#socket = socket.unref();
    for (const [id, { request, followers }] of this.#logs) {
      this.#send({ type: 'open', ...request });
      if (followers.size > 0) this.#send(this.#followRequest(id));
    }
    for (const [sequence, { request }] of this.#unanswered) {
      this.#send(request);
      this.#send({ type: 'sync', sequence });
    }
    if (this.#closed.signal.aborted) socket.end();
    let rest = '';
    socket.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) this.#receive(JSON.parse(line) as LogReply);
    });
    return new Promise((closed) => socket.on('error', () => socket.destroy()).once('close', () => closed()));
  }

  #receive(reply: LogReply): void {
    if (reply.type === 'synced') return this.#unanswered.get(reply.sequence)?.answered();
    if (reply.type === 'failed') {
      return this.#options.logger.warn('failed to write a container log', { log: reply.logPath, reason: reply.reason });
    }
    const bytes = Buffer.from(reply.base64, 'base64');
    for (const receive of this.#logs.get(reply.id)?.followers.keys() ?? []) receive(reply.stream, bytes);
    const waits = this.#pacersOf(reply.id).map((awaitCapacity) => awaitCapacity());
    if (waits.length > 0) void Promise.allSettled(waits).then(() => this.#send({ type: 'resume', id: reply.id }));
  }
}

async function startLogProcess(options: LogClientOptions): Promise<Socket> {
  const child = spawn(findNodeProgram(), [...nodeFlags, programPath, resolve(options.directory, socketName)], {
    // Some builds of Node.js need LD_LIBRARY_PATH to find their shared libraries.
    env: { LD_LIBRARY_PATH: process.env['LD_LIBRARY_PATH'] },
    ...outsideService(options),
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
  });
  await once(child, 'spawn');
  child.unref();
  const socket = child.stdio[3];
  assert(socket instanceof Socket, 'descriptor 3 is a socket');
  return socket;
}
