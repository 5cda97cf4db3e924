/**
 * Writes the audit log, with one line for each event. An event is either written, or its loss is logged and counted. A
 * response waits for that, so a kill after the response can't lose its event unnoticed.
 *
 * Each process of an API server appends its own events to the file, so that none depends on another's health. The
 * primary is the log's _owner_: it alone rotates the file, and it alone writes to a pipe, where lines could interleave.
 * It also counts the losses of all processes, so that the count outlives a worker.
 */
import { closeSync, constants, fstatSync, mkdirSync, open, openSync, statSync, writeSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { Socket } from 'node:net';
import { dirname } from 'node:path';
import process from 'node:process';
import type { Writable } from 'node:stream';
import { promisify } from 'node:util';
import {
  type Clock,
  type Logger,
  OperatingError,
  type Timer,
  createLock,
  errorMessageOf,
  markHandled,
  retry,
  within,
} from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { type AuditLogOptions, setAside, tidyBackups } from './rotation.ts';
import { endsInTornLine } from './torn-line.ts';

export interface AuditLogOwner {
  /** Resolves when the line is written to the log's pipe, or its loss is reported. */
  writeToPipe(line: string): Promise<void>;
  /** Rotates the file if it has reached its maximum size. */
  rotate(): Promise<void>;
  countLoss(): void;
}

export interface AuditLog extends AuditLogOwner {
  /** Returns a promise unless the event is already written, or its loss logged. The promise never rejects. */
  write(line: string): Promise<void> | undefined;
  /** Logs and counts the loss of one event. Returns a promise unless the loss is already logged. */
  reportLoss(reason: string): Promise<void> | undefined;
  /** Waits for the events that a pipe has not yet taken, and for a rotation. */
  close(): Promise<void>;
}

export interface AuditLogContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Default: this process owns the log. */
  readonly owner?: AuditLogOwner | undefined;
  /** Resolves when the other processes have finished the lines that they are writing. */
  readonly awaitWriters?: (() => Promise<void>) | undefined;
}

/** Maximum size of the events that wait for the reader of a pipe. Further events are dropped. */
const waitingMaxBytes = 64 * 1024 * 1024;
/** Minimum time between two log entries about losses. It is short, because responses wait for the next entry. */
const lossBatchMs = 100;
/** A failed rotation is retried no sooner than this. */
const rotationRetryMs = 1_000;
/** The events that wait this long for a named pipe to get a reader are lost. */
const readerWaitMs = 1_000;
/** The events that wait this long for a slow reader are lost, so that a stuck reader does not stop the server. */
const slowReaderWaitMs = 5_000;
const tooSlow = "the pipe's reader is too slow";

/**
 * Checks that the audit log file can be opened for writing, so that the API server does not start without its
 * configured audit log.
 * @throws OperatingError `INVALID_OPTIONS` if the file cannot be opened.
 */
export async function checkAuditLog({ path }: AuditLogOptions): Promise<void> {
  try {
    if (path !== '-') closeSync(await openForAppending(path));
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `cannot write the audit log: ${errorMessageOf(error)}`, {
      cause: error,
    });
  }
}

export function openAuditLog(options: AuditLogOptions, context: AuditLogContext): AuditLog {
  const { metrics, owner } = context;
  const generated = metrics
    .counter({ name: 'apiserver_audit_event_total', help: 'Audit events that were generated.' })
    .with();
  const failed = metrics
    .counter({ name: 'apiserver_audit_error_total', help: 'Audit events that were lost.', labels: ['plugin'] })
    .with('log');
  const file = new LogFile(options, context);
  const pipe = isPipe(options.path) ? new LogPipe(options.path, context) : undefined;
  const losses = createLossLog(context);
  const countLoss = (): void => (owner ? owner.countLoss() : failed.add());
  const reportLoss = (reason: string): Promise<void> | undefined => {
    countLoss();
    return losses.add(reason);
  };
  const onError = (error: unknown): Promise<void> | undefined => reportLoss(errorMessageOf(error));
  return {
    write(line) {
      generated.add();
      if (pipe) return pipe.write(line).catch(onError);
      try {
        file.append(line);
      } catch (error) {
        return onError(error);
      }
      return undefined;
    },
    countLoss,
    reportLoss,
    writeToPipe: async (line) => await pipe?.write(line).catch(onError),
    rotate: async () => file.append(''),
    async close() {
      await (pipe ?? file).close();
      losses.close();
    },
  };
}

interface LossLog {
  /** Returns a promise unless the loss is already logged. */
  add(reason: string): Promise<void> | undefined;
  close(): void;
}

/** Logs a loss at once, and sums up those that follow within `lossBatchMs`. */
function createLossLog({ clock, logger }: AuditLogContext): LossLog {
  const unlogged = new Map<string, number>();
  const waiting: (() => void)[] = [];
  let quiet: Timer | undefined;
  let isClosed = false;
  const log = (): void => {
    quiet = unlogged.size > 0 && !isClosed ? clock.after(lossBatchMs, log, { unref: true }) : undefined;
    for (const [reason, events] of unlogged) logger.error('audit events were lost', { events, reason });
    unlogged.clear();
    for (const resolve of waiting.splice(0)) resolve();
  };
  return {
    add(reason) {
      unlogged.set(reason, (unlogged.get(reason) ?? 0) + 1);
      if (quiet) return new Promise((resolve) => void waiting.push(resolve));
      log();
      return undefined;
    },
    close() {
      isClosed = true;
      quiet?.cancel();
      log();
    },
  };
}

/** The file is opened for each event, so that an event follows a rotation, also one by a program such as logrotate. */
class LogFile {
  readonly #options: AuditLogOptions;
  readonly #context: AuditLogContext;
  readonly #backupsLock = createLock();
  #nextRotationMs = -Infinity;
  #isOwnerAsked = false;
  /** True if this process's last write was complete. It decides only if the file can't be read. */
  #hasEndedLine = false;

  constructor(options: AuditLogOptions, context: AuditLogContext) {
    this.#options = options;
    this.#context = context;
  }

  append(line: string, { mayRotate = true } = {}): void {
    const { path, maxSizeBytes } = this.#options;
    const descriptor = openFile(path);
    try {
      const { size } = fstatSync(descriptor);
      const isFull = maxSizeBytes > 0 && size > 0 && size + Buffer.byteLength(line) > maxSizeBytes;
      if (isFull && mayRotate && !this.#context.owner && this.#rotate()) return this.append(line, { mayRotate: false });
      if (line !== '') this.#writeLine(descriptor, line);
      if (isFull) this.#askOwnerToRotate();
      if (fstatSync(descriptor).nlink === 0) throw new Error(`${path} was removed during the write`);
    } finally {
      closeSync(descriptor);
    }
  }

  close(): Promise<void> {
    return this.#backupsLock(() => undefined);
  }

  #writeLine(descriptor: number, line: string): void {
    // Each event checks the file's end, because another process may have torn a line.
    const isTorn = endsInTornLine(this.#options.path, descriptor) ?? !this.#hasEndedLine;
    const bytes = Buffer.from(isTorn ? `\n${line}` : line);
    this.#hasEndedLine = false;
    // A line takes one system call unless the disk is full, so another process's line can't land inside it.
    for (let offset = 0; offset < bytes.length;) offset += writeSync(descriptor, bytes, offset);
    this.#hasEndedLine = true;
  }

  #askOwnerToRotate(): void {
    const { owner } = this.#context;
    if (!owner || this.#isOwnerAsked) return;
    this.#isOwnerAsked = true;
    markHandled(owner.rotate().finally(() => (this.#isOwnerAsked = false)));
  }

  /** Returns false if the rotation fails, because a file that is too large is better than lost events. */
  #rotate(): boolean {
    const { clock, logger, awaitWriters } = this.#context;
    const onError = (error: unknown): void =>
      logger.error('failed to rotate the audit log', { error: errorMessageOf(error) });
    if (clock.monotonicMs() < this.#nextRotationMs) return false;
    try {
      const nowMs = clock.wallMs();
      const aside = setAside(this.#options, nowMs);
      this.#backupsLock(() => tidyBackups(this.#options, { aside, nowMs, awaitWriters })).catch(onError);
      return true;
    } catch (error) {
      this.#nextRotationMs = clock.monotonicMs() + rotationRetryMs;
      onError(error);
      return false;
    }
  }
}

/**
 * Standard output or a named pipe, which stays open because its reader would otherwise see the end of the log. The
 * stream gets one line at a time, because a line can't be taken back from it. Only that line waits without a time limit.
 */
class LogPipe {
  readonly #path: string;
  readonly #clock: Clock;
  readonly #owner: AuditLogOwner | undefined;
  readonly #writes = new Set<Promise<void>>();
  readonly #lock = createLock();
  #waitingBytes = 0;
  /** When the stream got the line that it is writing. Infinity if it is idle. */
  #busySinceMs = Infinity;
  #stream: Writable | Promise<Writable> | undefined;
  /** Precedes the first line after a named pipe is opened, because its last writer may have left half a line. */
  #separator = '';

  constructor(path: string, { owner, clock }: AuditLogContext) {
    this.#path = path;
    this.#clock = clock;
    this.#owner = owner;
    if (path === '-') this.#stream = process.stdout;
  }

  async write(line: string): Promise<void> {
    if (this.#waitingBytes + line.length > waitingMaxBytes) throw new Error('the buffer is full');
    // A worker writes to the pipe itself only if the primary fails to, as when it has exited.
    const written = this.#owner?.writeToPipe(line).catch(() => this.#send(line)) ?? this.#send(line);
    this.#waitingBytes += line.length;
    this.#writes.add(written);
    try {
      await written;
    } finally {
      this.#waitingBytes -= line.length;
      this.#writes.delete(written);
    }
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#writes);
    if (this.#path !== '-') (await this.#stream)?.destroy();
  }

  async #send(line: string): Promise<void> {
    const clock = this.#clock;
    if (clock.monotonicMs() - this.#busySinceMs >= slowReaderWaitMs) throw new Error(tooSlow);
    const stream = await (this.#stream ??= this.#open());
    // The line is taken either by the stream or by the time limit, whichever comes first.
    const waiting = [line];
    const sent = this.#lock(() => this.#writeLine(stream, waiting.pop()));
    await within(sent, { clock, timeoutMs: slowReaderWaitMs });
    if (waiting.pop() !== undefined) throw new Error(tooSlow);
    await sent;
  }

  async #writeLine(stream: Writable, line: string | undefined): Promise<void> {
    if (line === undefined) return;
    this.#busySinceMs = this.#clock.monotonicMs();
    const text = this.#separator + line;
    this.#separator = '';
    const error = await new Promise<Error | null | undefined>((resolve) => stream.write(text, resolve));
    this.#busySinceMs = Infinity;
    if (error) throw error;
  }

  /**
   * Waits briefly for a reader. After an error, such as the reader's exit, the next event opens the pipe again. A blocking
   * open would keep the process from exiting.
   */
  async #open(): Promise<Writable> {
    const forget = (): void => (this.#stream = undefined);
    try {
      const openPipe = (): number => openSync(this.#path, constants.O_WRONLY | constants.O_NONBLOCK);
      const fd = await retry(openPipe, { clock: this.#clock, backoff: 50, timeoutMs: readerWaitMs });
      if (this.#path !== '/dev/stdout') this.#separator = '\n';
      return (this.#stream = new Socket({ fd, readable: false }).on('error', forget));
    } catch (error) {
      forget();
      throw error;
    }
  }
}

function isPipe(path: string): boolean {
  return path === '-' || statSync(path, { throwIfNoEntry: false })?.isFIFO() === true;
}

function openFile(path: string): number {
  try {
    return openSync(path, 'a', 0o600);
  } catch {
    mkdirSync(dirname(path), { recursive: true });
    return openSync(path, 'a', 0o600);
  }
}

/** Unlike `openFile`, this doesn't block the process while a named pipe has no reader. */
async function openForAppending(path: string): Promise<number> {
  await mkdir(dirname(path), { recursive: true });
  return await promisify(open)(path, 'a', 0o600);
}
