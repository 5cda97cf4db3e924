/**
 * Turns a container's output into its CRI log. The container writes straight into two raw files, so it does not depend
 * on the kubelet: a kubelet that dies neither blocks nor kills it, and the next one resumes from the record.
 *
 * Each line is logged exactly once: the record holds the offset in each raw file and the length of the log, and
 * whatever a crash left beyond that length is truncated. A large raw file is truncated once all of it is logged. A
 * write in the microseconds between the check and the truncation would be lost (Linux offers Node nothing better), so
 * this is done rarely.
 *
 * A container that floods its output gets at most a fifth of the kubelet's time. The excess is dropped once the raw
 * file holds more than the log would keep, so output never takes more disk space than two logs.
 */
import {
  closeSync,
  existsSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { type Clock, type Logger, type Timer, assert, codeOf, isRecord } from '@flotilla/base';
import { readJson, writeJson } from '@flotilla/linux';
import { type LogStream, entryOverheadBytes, formatEntries, logTime } from './cri-log.ts';
import { type DirectoryWatch, closedLogFiles, closedLogPath, watchDirectory } from './log-files.ts';

export interface OutputLimits {
  /** The size in bytes at which a log file is rotated. */
  readonly logMaxBytes: number;
  /** Maximum number of log files for a container, the current one included. */
  readonly logMaxFiles: number;
  /** The size in bytes at which a raw file is truncated. */
  readonly rawMaxBytes: number;
}

/** The kubelet's defaults: 10 MiB, 5 files. */
export const defaultOutputLimits: OutputLimits = { logMaxBytes: 10 << 20, logMaxFiles: 5, rawMaxBytes: 4 << 20 };

export interface OutputCollectorOptions {
  /** Holds the raw files `stdout` and `stderr`; the container has them open for appending. */
  readonly rawDirectory: string;
  readonly positionPath: string;
  readonly logPath: string;
  readonly limits: OutputLimits;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Receives a container's output as it comes, partial lines included. */
export type OutputFollower = (stream: LogStream, bytes: Buffer) => void;

interface Position {
  stdout: number;
  stderr: number;
  log: number;
}

const streams: readonly LogStream[] = ['stdout', 'stderr'];
const newline = 0x0a;
const chunkBytes = 128 * 1024;
/** All collectors read into this buffer, and are done with its bytes within the same turn. */
const readBuffer = Buffer.allocUnsafe(chunkBytes);
/**
 * One pass collects for this long. The kubelet then pauses collecting for four times as long as the pass took, within
 * limits.
 */
const lookMs = 5;
const restFactor = 4;
const minRestMs = 10;
const maxRestMs = 100;
/** On a file system without change notifications, the files are checked this often. */
const pollMs = 1000;
/** With notifications, polling only makes up for lost ones. */
const watchedPollMs = 10_000;

export class OutputCollector {
  readonly #options: OutputCollectorOptions;
  readonly #position: Position;
  readonly #log: { fd: number };
  /** The watch whose events start the next pass. */
  #watch: DirectoryWatch | undefined;
  #timer: Timer | undefined;
  #closed = false;
  /** For each follower, how many bytes of each raw file it has received. */
  readonly #followers = new Map<OutputFollower, Record<LogStream, number>>();
  /** Whether the last pass failed. That failure was already reported. */
  #failing = false;
  #droppedBytes = 0;

  /** Opens the log at the recorded position and starts collecting. */
  constructor(options: OutputCollectorOptions) {
    this.#options = options;
    this.#position = readJson(options.positionPath, isPosition) ?? { stdout: 0, stderr: 0, log: 0 };
    mkdirSync(dirname(options.logPath), { recursive: true });
    if (existsSync(options.logPath)) truncateSync(options.logPath, this.#position.log);
    else this.#position.log = 0;
    this.#log = { fd: openSync(options.logPath, 'a', 0o640) };
    this.#look();
  }

  /** Bytes of output that were dropped because they came faster than they could be logged. */
  get droppedBytes(): number {
    return this.#droppedBytes;
  }

  /**
   * Streams all output from now on.
   * @returns a function that unsubscribes
   */
  follow(receive: OutputFollower): () => void {
    this.#followers.set(receive, { stdout: this.#rawSize('stdout'), stderr: this.#rawSize('stderr') });
    return () => this.#followers.delete(receive);
  }

  /** Collects the rest, partial lines included. Call it after all writers have exited. */
  async finish(): Promise<void> {
    this.#stopWaiting();
    if (this.#closed) return;
    this.#guard(() => streams.forEach((stream) => this.#onRawFile(stream, (fd) => this.#skipToNewest(fd, stream))));
    while (!this.#closed && this.#collect({ ended: true })) await yieldTurn();
    this.close();
  }

  /** Stops collecting; a later collector resumes from here. Idempotent. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopWaiting();
    closeSync(this.#log.fd);
  }

  #look(): void {
    this.#stopWaiting();
    if (this.#closed) return;
    const { clock } = this.#options;
    const startedAtMs = clock.monotonicMs();
    const size = this.#rawBytes();
    if (this.#collect({ ended: false })) {
      const lookedMs = clock.monotonicMs() - startedAtMs;
      const restMs = Math.min(maxRestMs, Math.max(minRestMs, restFactor * lookedMs));
      this.#timer = clock.after(restMs, () => this.#look(), { unref: true });
      return;
    }
    this.#watch = watchDirectory(this.#options.rawDirectory, () => this.#look());
    // Output from before the watch began causes no event.
    if (this.#rawBytes() !== size) {
      this.#timer = clock.after(minRestMs, () => this.#look(), { unref: true });
      return;
    }
    // Most containers are quiet most of the time: they keep their watch, and their files stay closed.
    const poll = (): void => {
      if (this.#failing || this.#rawBytes() !== size) this.#look();
    };
    this.#timer = clock.every(this.#watch.works && !this.#failing ? watchedPollMs : pollMs, poll, { unref: true });
  }

  #stopWaiting(): void {
    this.#watch?.close();
    this.#timer?.cancel();
  }

  #rawBytes(): number {
    return this.#rawSize('stdout') + this.#rawSize('stderr');
  }

  #rawSize(stream: LogStream): number {
    return statSync(join(this.#options.rawDirectory, stream), { throwIfNoEntry: false })?.size ?? 0;
  }

  #passOn(fd: number, stream: LogStream): void {
    for (const [receive, position] of this.#followers) {
      for (;;) {
        const bytes = Buffer.allocUnsafe(chunkBytes);
        const length = readSync(fd, bytes, 0, chunkBytes, position[stream]);
        if (length > 0) receive(stream, bytes.subarray(0, length));
        position[stream] += length;
        if (length < chunkBytes) break;
      }
    }
  }

  /** One pass. Returns true if there was output to collect. */
  #collect({ ended }: { readonly ended: boolean }): boolean {
    let found = false;
    const untilMs = this.#options.clock.monotonicMs() + lookMs;
    this.#guard(() => {
      for (const stream of streams) {
        this.#onRawFile(stream, (fd) => {
          this.#passOn(fd, stream);
          if (this.#drain(fd, { stream, ended, untilMs })) found = true;
          if (!ended) this.#emptyWhenLarge(fd, stream);
        });
      }
    });
    return found && !this.#failing;
  }

  /** A full disk must not crash the kubelet: a failed write is retried in the next pass. */
  #guard(work: () => void): void {
    try {
      work();
      this.#failing = false;
    } catch (error) {
      if (codeOf(error) === undefined) throw error;
      if (!this.#failing)
        this.#options.logger.warn('failed to write a container log', { log: this.#options.logPath, err: error });
      this.#failing = true;
      // A part of an entry may have got into the log; the record does not count it.
      ftruncateSync(this.#log.fd, this.#position.log);
    }
  }

  #onRawFile(stream: LogStream, work: (fd: number) => void): void {
    const path = join(this.#options.rawDirectory, stream);
    if (!existsSync(path)) return;
    const fd = openSync(path, 'r+');
    try {
      // The kubelet crashed after emptying the file, before it recorded that.
      if (fstatSync(fd).size < this.#position[stream]) this.#position[stream] = 0;
      work(fd);
    } finally {
      closeSync(fd);
    }
  }

  /** True if anything was written to the log. */
  #drain(fd: number, { stream, ended, untilMs }: Drain): boolean {
    const before = this.#position[stream];
    for (let last = false; !last;) {
      const length = readSync(fd, readBuffer, 0, chunkBytes, this.#position[stream]);
      last = length < chunkBytes;
      const { entries, consumedBytes } = formatEntries(readBuffer.subarray(0, length), {
        stream,
        time: logTime(this.#options.clock.wallMs()),
        ended: ended && last,
      });
      assert(consumedBytes > 0 || last, 'a full chunk holds a piece of a line');
      if (consumedBytes === 0) break;
      this.#append(entries);
      this.#position[stream] += consumedBytes;
      if (this.#options.clock.monotonicMs() >= untilMs) break;
    }
    const found = this.#position[stream] > before;
    // On a busy disk, writing the record takes longer than a whole pass may, so it is not written for each chunk.
    if (found) this.#record();
    return found;
  }

  #append(entries: Buffer): void {
    const { limits } = this.#options;
    if (this.#position.log > 0 && this.#position.log + entries.length > limits.logMaxBytes) this.#rotate();
    for (let written = 0; written < entries.length;) written += writeSync(this.#log.fd, entries, written);
    this.#position.log += entries.length;
  }

  /**
   * Before the truncation, an unfinished line is logged as a partial entry, because a block-buffered program may never
   * stop at a line's end. A file that holds more than the log would keep is truncated in any case.
   */
  #emptyWhenLarge(fd: number, stream: LogStream): void {
    const { size } = fstatSync(fd);
    if (size < this.#options.limits.rawMaxBytes) return;
    const isNearlyRead = size - this.#position[stream] < chunkBytes;
    if (isNearlyRead) this.#drain(fd, { stream, ended: true, untilMs: 0 });
    const unreadBytes = fstatSync(fd).size - this.#position[stream];
    if (unreadBytes > 0 && size < this.#keptBytes()) return;
    this.#passOn(fd, stream);
    ftruncateSync(fd, 0);
    for (const position of this.#followers.values()) position[stream] = 0;
    this.#position[stream] = 0;
    this.#droppedBytes += unreadBytes;
    this.#record();
  }

  /** After a container has exited, only as much as the log can keep is read. */
  #skipToNewest(fd: number, stream: LogStream): void {
    const { size } = fstatSync(fd);
    let start = size;
    for (let remainingBytes = this.#keptBytes(); start > this.#position[stream];) {
      const from = Math.max(this.#position[stream], start - chunkBytes);
      const chunk = readBuffer.subarray(0, readSync(fd, readBuffer, 0, start - from, from));
      remainingBytes -= chunk.length + countLines(chunk) * entryOverheadBytes;
      // The newest chunk is kept whatever it holds.
      if (remainingBytes < 0 && start < size) {
        this.#position[stream] = start;
        return;
      }
      start = from;
    }
  }

  /** Total size of all log files. */
  #keptBytes(): number {
    const { logMaxBytes, logMaxFiles } = this.#options.limits;
    return logMaxBytes * logMaxFiles;
  }

  #rotate(): void {
    const { logPath, limits, clock } = this.#options;
    // No later collector can truncate a rotated file, so the record must count all of it.
    this.#record();
    closeSync(this.#log.fd);
    renameSync(logPath, closedLogPath(logPath, clock.wallMs()));
    this.#log.fd = openSync(logPath, 'a', 0o640);
    this.#position.log = 0;
    this.#record();
    const closed = closedLogFiles(logPath);
    for (const path of closed.slice(0, Math.max(0, closed.length - (limits.logMaxFiles - 1)))) rmSync(path);
  }

  #record(): void {
    writeJson(this.#options.positionPath, this.#position);
  }
}

interface Drain {
  readonly stream: LogStream;
  /** The writers have exited, so an unfinished line becomes a partial entry. */
  readonly ended: boolean;
  readonly untilMs: number;
}

function countLines(bytes: Buffer): number {
  let count = 0;
  for (let end = bytes.indexOf(newline); end !== -1; end = bytes.indexOf(newline, end + 1)) count++;
  return count;
}

function isPosition(value: unknown): value is Position {
  return isRecord(value) && [...streams, 'log'].every((field) => Number.isSafeInteger(value[field]));
}
