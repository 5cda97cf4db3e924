/**
 * Writes the audit log, with one line for each event. Events are written in batches in the background. An event is
 * either written, or its loss is logged and counted.
 *
 * Each process of an API server appends its own batches to the file, so that none depends on another's health. The
 * primary is the log's _owner_: it alone rotates the file, and it alone writes to a pipe, where batches could interleave.
 */
import { type FileHandle, mkdir, open } from 'node:fs/promises';
import { dirname } from 'node:path';
import process from 'node:process';
import { type Clock, type Logger, OperatingError, type Timer, errorMessageOf, markHandled } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { type AuditLogOptions, setAside } from './rotation.ts';

export interface AuditLogOwner {
  /** Resolves when the lines are written. */
  writeBatch(lines: string): Promise<void>;
  /** Rotates the file if it has reached its maximum size. */
  rotate(): Promise<void>;
}

export interface AuditLog extends AuditLogOwner {
  write(line: string): void;
  /** Writes the buffered events. */
  flush(): Promise<void>;
  reportLoss(events: number, reason: string): void;
  /** Writes the buffered events and closes the file. */
  close(): Promise<void>;
}

export interface AuditLogContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Default: this process owns the log. */
  readonly owner?: AuditLogOwner | undefined;
  /** Resolves when the other processes have finished the batches that they are writing. */
  readonly awaitWriters?: (() => Promise<void>) | undefined;
}

const gatherMs = 20;
/** Maximum size of the buffered events. Further events are dropped. */
const waitingMaxBytes = 64 * 1024 * 1024;

/**
 * Checks that the audit log file can be opened for writing, so that the API server does not start without its
 * configured audit log.
 * @throws OperatingError `INVALID_OPTIONS` if the file cannot be opened.
 */
export async function checkAuditLog({ path }: AuditLogOptions): Promise<void> {
  try {
    if (path !== '-') await (await openFile(path)).close();
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `cannot write the audit log: ${errorMessageOf(error)}`, {
      cause: error,
    });
  }
}

export function openAuditLog(options: AuditLogOptions, context: AuditLogContext): AuditLog {
  const { clock, logger, metrics } = context;
  const generated = metrics
    .counter({ name: 'apiserver_audit_event_total', help: 'Audit events that were generated.' })
    .with();
  const failed = metrics
    .counter({ name: 'apiserver_audit_error_total', help: 'Audit events that were lost.', labels: ['plugin'] })
    .with('log');
  const file = new LogFile(options, context);
  let waiting: string[] = [];
  let waitingBytes = 0;
  let dropped = 0;
  let timer: Timer | undefined;

  const logLoss = (events: number, reason: string): void => logger.error('audit events were lost', { events, reason });
  const reportLoss = (events: number, reason: string): void => {
    failed.add(events);
    logLoss(events, reason);
  };
  const writeWaiting = async (): Promise<void> => {
    const lines = waiting;
    [waiting, waitingBytes] = [[], 0];
    if (lines.length === 0) return;
    await file.append(lines.join('')).catch((error: unknown) => reportLoss(lines.length, errorMessageOf(error)));
  };
  let writing: Promise<void> = Promise.resolve();
  const inTurn = (step: () => Promise<void>): Promise<void> => {
    const done = writing.then(step);
    // The caller gets the error, and the next step runs in any case.
    writing = done.catch(() => undefined);
    return done;
  };
  const flush = (): Promise<void> => {
    timer?.cancel();
    timer = undefined;
    // This doesn't wait for its turn, because the write that blocks the buffer may never end.
    if (dropped > 0) logLoss(dropped, 'the buffer is full');
    dropped = 0;
    return inTurn(writeWaiting);
  };

  return {
    write(line) {
      generated.add();
      if (waitingBytes + line.length > waitingMaxBytes) {
        dropped++;
        failed.add();
      } else {
        waiting.push(line);
        waitingBytes += line.length;
      }
      timer ??= clock.after(dropped > 0 ? 1_000 : gatherMs, () => void flush());
    },
    flush,
    reportLoss,
    writeBatch: (lines) => inTurn(() => file.append(lines)),
    rotate: () => inTurn(() => file.append('')),
    close: () => flush().then(() => file.close()),
  };
}

/** The file is opened for each batch, so that a batch follows a rotation, also one by a program such as logrotate. */
class LogFile {
  readonly #options: AuditLogOptions;
  readonly #context: AuditLogContext;
  /** A named pipe or a device stays open, because its reader would otherwise see the end of the log. */
  #pipe: FileHandle | undefined;

  constructor(options: AuditLogOptions, context: AuditLogContext) {
    this.#options = options;
    this.#context = context;
  }

  async append(lines: string, { mayRotate = true } = {}): Promise<void> {
    const { path, maxSizeBytes } = this.#options;
    const { owner } = this.#context;
    if (path === '-') return this.#writeToPipe(lines, writeToStandardOutput);
    const bytes = Buffer.from(lines);
    const handle = this.#pipe ?? (await openFile(path));
    try {
      const stats = await handle.stat();
      if (!stats.isFile()) this.#pipe = handle;
      if (this.#pipe) return await this.#writeToPipe(lines, () => writeWhole(handle, bytes));
      const isFull = maxSizeBytes > 0 && stats.size + bytes.length > maxSizeBytes;
      if (isFull && mayRotate && !owner && stats.size > 0 && (await this.#rotate()))
        return await this.append(lines, { mayRotate: false });
      await writeWhole(handle, bytes);
      if (isFull && owner) markHandled(owner.rotate());
      if ((await handle.stat()).nlink === 0) throw new Error(`${path} was removed during the write`);
    } finally {
      if (!this.#pipe) await handle.close();
    }
  }

  async close(): Promise<void> {
    await this.#pipe?.close();
    this.#pipe = undefined;
  }

  /** Resolves to false if the rotation fails, because a file that is too large is better than lost events. */
  async #rotate(): Promise<boolean> {
    const { clock, logger, awaitWriters } = this.#context;
    try {
      await setAside(this.#options, clock.wallMs(), awaitWriters);
      return true;
    } catch (error) {
      logger.error('failed to rotate the audit log', { error: errorMessageOf(error) });
      return false;
    }
  }

  /** A worker writes to the pipe itself only if the primary fails to, as when it has exited. */
  #writeToPipe(lines: string, write: (lines: string) => Promise<void>): Promise<void> {
    return this.#context.owner?.writeBatch(lines).catch(() => write(lines)) ?? write(lines);
  }
}

function writeToStandardOutput(lines: string): Promise<void> {
  return new Promise((resolve, reject) => process.stdout.write(lines, (error) => (error ? reject(error) : resolve())));
}

/** Unlike `appendFile`, this makes one system call, so that another process's batch can't land inside a line. */
async function writeWhole(handle: FileHandle, bytes: Buffer): Promise<void> {
  for (let offset = 0; offset < bytes.length;) offset += (await handle.write(bytes, offset)).bytesWritten;
}

async function openFile(path: string): Promise<FileHandle> {
  await mkdir(dirname(path), { recursive: true });
  return open(path, 'a', 0o600);
}
