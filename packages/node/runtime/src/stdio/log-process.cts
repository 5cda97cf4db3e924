/**
 * The log process of a node. It copies the output of all containers from their pipes into log files in CRI format,
 * rotates those files, and keeps running when the kubelet restarts.
 *
 * It writes synchronously, so a container that writes faster than the disk is slowed down. As in containerd, output is
 * dropped only if a write fails, because a full disk must not block every container. The next successful write adds a
 * notice about the gap.
 *
 * Descriptor 3 is the connection to the runtime that started this process. Later runtimes connect to the Unix socket
 * that is given as the argument. The process exits when no runtime is connected and no container is left. It loads only
 * built-in Node.js modules, to use little memory.
 */
import type { LogStream } from '@flotilla/cri' with { 'resolution-mode': 'import' };
import type { LogReply, LogRequest, OpenLog } from './log-protocol.ts' with { 'resolution-mode': 'import' };

const fs = require('node:fs') as typeof import('node:fs');
const net = require('node:net') as typeof import('node:net');
const path = require('node:path') as typeof import('node:path');

type Socket = import('node:net').Socket;

/** Maximum bytes of text in one log entry, as in containerd. Longer lines are split. */
const entryMaxBytes = 16 << 10;
/** The largest pipe buffer, in bytes, that an unprivileged program can request. */
const pipeMaxBytes = 1 << 20;
/**
 * Maximum unsent output, in bytes, for a runtime that follows a container. Beyond it, output is not sent to that
 * runtime, but is still written to the log.
 */
const unsentMaxBytes = 4 << 20;

/**
 * The single buffer into which all pipes are read. Sharing it is safe because each read is logged before the next one
 * starts.
 */
const buffer = Buffer.allocUnsafeSlow(32 << 10);
const logs = new Map<string, ContainerLog>();
const runtimes = new Set<Socket>();

/**
 * Writes and rotates the log file of one container. Rotated files get the same names that `closedLogPath` in
 * `@flotilla/cri` produces.
 */
class LogFile {
  readonly #request: OpenLog;
  #fd: number | undefined;
  #size = 0;
  #rotatedAtMs = 0;
  /** The reason why the last write failed and its entries were dropped, or undefined if it succeeded. */
  #failure: string | undefined;

  constructor(request: OpenLog) {
    this.#request = request;
  }

  /**
   * Appends entries to the log, and rotates the file first if it would exceed its size limit.
   * @param entries complete log lines as a latin1 string, in which each character is one byte
   */
  append(entries: string): void {
    try {
      this.#fd ??= this.#open();
      if (this.#size > 0 && this.#size + entries.length > this.#request.limits.logMaxBytes) this.#fd = this.#rotate();
      const text = this.#failure === undefined ? entries : gapNotice(entries, this.#failure) + entries;
      for (let rest = text; rest !== '';) rest = rest.slice(fs.writeSync(this.#fd, rest, null, 'latin1'));
      this.#size += text.length;
      this.#failure = undefined;
    } catch (error) {
      if (this.#failure === undefined) reportFailure(this.#request, error);
      this.#failure =
        (error as NodeJS.ErrnoException).code === 'ENOSPC' ? 'the disk was full' : 'of a file system error';
      this.close();
    }
  }

  close(): void {
    if (this.#fd !== undefined) fs.closeSync(this.#fd);
    this.#fd = undefined;
  }

  /**
   * Opens the log file for appending. If a full disk or a killed log process left the last entry incomplete, a newline
   * is added to end it.
   */
  #open(): number {
    const fd = (this.#fd = fs.openSync(this.#request.logPath, 'a+', 0o640));
    this.#size = fs.fstatSync(fd).size;
    const last = Buffer.from('\n');
    if (this.#size > 0) fs.readSync(fd, last, 0, 1, this.#size - 1);
    if (last.toString() !== '\n') this.#size += fs.writeSync(fd, '\n');
    return fd;
  }

  #rotate(): number {
    const { logPath, limits } = this.#request;
    this.close();
    this.#rotatedAtMs = Math.max(Date.now(), this.#rotatedAtMs + 1);
    const time = new Date(this.#rotatedAtMs).toISOString().replaceAll(/[-:Z]/g, '').replace('T', '-');
    fs.renameSync(logPath, `${logPath}.${time}`);
    const { dir, base } = path.parse(logPath);
    const rotated = fs.readdirSync(dir).filter((name) => name.startsWith(`${base}.`));
    for (const name of rotated
      .sort()
      .reverse()
      .slice(limits.logMaxFiles - 1))
      fs.unlinkSync(path.join(dir, name));
    return this.#open();
  }
}

/**
 * Returns a log entry that reports dropped output. It uses the timestamp and the stream of the first entry in
 * `entries`.
 */
function gapNotice(entries: string, reason: string): string {
  const [time, stream] = entries.split(' ', 2);
  return `${time} ${stream} F [flotilla] Lines are missing here: the log could not be written, because ${reason}.\n`;
}

interface Output {
  readonly stream: LogStream;
  readonly fd: number;
  readonly socket: Socket;
  /** The last line of output if it has no newline yet, as a latin1 string in which each character is one byte. */
  rest: string;
}

class ContainerLog {
  readonly #followers = new Set<Socket>();
  /**
   * The connection of the subscriber that asked for backpressure. No output to it is dropped, and reading from the
   * pipes pauses until it sends `resume`.
   */
  #pacer: Socket | undefined;
  readonly #id: string;
  readonly #file: LogFile;
  readonly #outputs: Output[] = [];
  /**
   * A write end of the container's stdin, held open so that the container does not read EOF while no kubelet is
   * running.
   */
  #stdin: number | undefined;

  constructor(request: OpenLog) {
    const { O_RDONLY, O_WRONLY, O_NONBLOCK } = fs.constants;
    const { pipes } = request;
    this.#id = request.id;
    this.#file = new LogFile(request);
    logs.set(this.#id, this);
    try {
      for (const stream of ['stdout', 'stderr'] as const) {
        this.#outputs.push(this.#drain(stream, fs.openSync(pipes[stream], O_RDONLY | O_NONBLOCK)));
      }
      if (pipes.stdin !== undefined) this.#stdin = fs.openSync(pipes.stdin, O_WRONLY | O_NONBLOCK);
    } catch (error) {
      reportFailure(request, error);
      if (this.#outputs.length === 0) this.finish();
    }
  }

  follow(runtime: Socket, { isPaced }: { readonly isPaced?: boolean }): void {
    this.unfollow(runtime);
    this.#followers.add(runtime);
    if (isPaced) this.#pacer = runtime;
  }

  unfollow(runtime: Socket): void {
    this.#followers.delete(runtime);
    if (this.#pacer !== runtime) return;
    this.#pacer = undefined;
    this.resume();
  }

  resume(): void {
    for (const { socket } of this.#outputs) socket.resume();
  }

  closeStdin(): void {
    if (this.#stdin !== undefined) fs.closeSync(this.#stdin);
    this.#stdin = undefined;
  }

  /**
   * Logs the output that remains in the pipes, and closes the pipes and the log file. It does not wait for EOF, because
   * a process that escaped the container may still hold a pipe open.
   */
  finish(): void {
    logs.delete(this.#id);
    for (const output of this.#outputs.splice(0)) {
      for (let reads = pipeMaxBytes / buffer.length; reads > 0 && !output.socket.destroyed; reads--) {
        const length = readWaiting(output.fd);
        if (length === 0) break;
        this.#log(output, length);
      }
      output.socket.destroy();
      if (output.rest !== '') this.#file.append(`${timestamp()} ${output.stream} P ${output.rest}\n`);
    }
    this.closeStdin();
    this.#file.close();
  }

  #drain(stream: LogStream, fd: number): Output {
    // Returning false from this callback pauses the socket, which is how a subscriber's backpressure is applied.
    const callback = (length: number): boolean => (this.#log(output, length), this.#pacer === undefined);
    const options = { fd, readable: true, writable: false, onread: { buffer, callback } };
    const output: Output = { stream, fd, socket: new net.Socket(options), rest: '' };
    output.socket.on('error', () => output.socket.destroy());
    output.socket.once('close', () => {
      if (logs.get(this.#id) === this && this.#outputs.every(({ socket }) => socket.destroyed)) this.finish();
      exitIfIdle();
    });
    output.socket.resume();
    return output;
  }

  #log(output: Output, length: number): void {
    const { stream } = output;
    const prefix = `${timestamp()} ${stream} `;
    const lines = (output.rest + buffer.toString('latin1', 0, length)).split('\n');
    let entries = '';
    for (const [index, whole] of lines.entries()) {
      let line = whole;
      for (; line.length > entryMaxBytes; line = line.slice(entryMaxBytes)) {
        entries += `${prefix}P ${line.slice(0, entryMaxBytes)}\n`;
      }
      if (index < lines.length - 1) entries += `${prefix}F ${line}\n`;
      else output.rest = line;
    }
    if (entries !== '') this.#file.append(entries);
    for (const runtime of this.#followers) {
      if (runtime !== this.#pacer && runtime.writableLength > unsentMaxBytes) continue;
      send(runtime, { type: 'output', id: this.#id, stream, base64: buffer.toString('base64', 0, length) });
    }
  }
}

/** Returns the current time in RFC 3339 format, with the nine fractional digits that log readers expect. */
function timestamp(): string {
  return `${new Date().toISOString().slice(0, -1)}000000Z`;
}

/** Reads from a pipe into `buffer` without blocking. Returns the number of bytes read, or 0 if the pipe is empty. */
function readWaiting(fd: number): number {
  try {
    return fs.readSync(fd, buffer);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return 0;
    throw error;
  }
}

function send(runtime: Socket, reply: LogReply): void {
  if (runtime.writable) runtime.write(`${JSON.stringify(reply)}\n`);
}

function reportFailure({ logPath }: OpenLog, error: unknown): void {
  for (const runtime of runtimes) send(runtime, { type: 'failed', logPath, reason: String(error) });
}

function handle(request: LogRequest, runtime: Socket): void {
  if (request.type === 'sync') return send(runtime, { type: 'synced', sequence: request.sequence });
  const log = logs.get(request.id);
  if (request.type === 'open' && !log) void new ContainerLog(request);
  if (request.type === 'finish') log?.finish();
  if (request.type === 'close-stdin') log?.closeStdin();
  if (request.type === 'follow') log?.follow(runtime, request);
  if (request.type === 'resume') log?.resume();
  if (request.type === 'unfollow') log?.unfollow(runtime);
}

function serve(runtime: Socket): void {
  runtimes.add(runtime);
  let rest = '';
  runtime.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) handle(JSON.parse(line) as LogRequest, runtime);
  });
  const leave = (): void => {
    runtimes.delete(runtime);
    for (const log of logs.values()) log.unfollow(runtime);
    // If this process is going to exit, it does so before closing the connection, so that the runtime sees the close
    // only after the exit.
    exitIfIdle();
    runtime.destroy();
  };
  runtime.once('end', leave).on('error', leave);
}

function exitIfIdle(): void {
  if (runtimes.size === 0 && logs.size === 0) process.exit();
}

const [, , socketPath = ''] = process.argv;
// The socket is bound by a relative name, because the path of a Unix socket is limited to about 100 bytes.
process.chdir(path.dirname(socketPath));
const socketName = path.basename(socketPath);
fs.rmSync(socketName, { force: true });
const umask = process.umask(0o077);
net.createServer({ allowHalfOpen: true }, serve).listen(socketName);
process.umask(umask);
serve(new net.Socket({ fd: 3, allowHalfOpen: true }));
process.once('SIGTERM', () => {
  for (const log of logs.values()) log.finish();
  process.exit();
});
