/**
 * Sends file operations to a dedicated thread. There they never queue behind other work of the process, and a batch
 * needs only one round trip for both write and sync.
 *
 * The thread runs while a file is open or a request is pending, but keeps the process alive only while a request is
 * pending. Starting it costs as much CPU as the rest of a member's startup. So it starts only after more requests than
 * a startup makes, or after a slow sync; until then, `file-pool.ts` executes the requests. If the thread exits
 * unexpectedly, all later requests fail.
 */
import { Worker } from 'node:worker_threads';
import { OperatingError, assert, errorMessageOf } from '@flotilla/base';
import { FilePool } from './file-pool.ts';
import type { FileReply, FileRequest } from './file-thread.ts';
import { Mailbox, mailboxBytes } from './mailbox.ts';
import type { FlatWrites, SyncOptions } from './sync-write.ts';

/**
 * Number of file requests after which a dedicated thread for file operations is started. Starting a few members takes
 * fewer requests than this, but a member under load reaches the number within a second.
 */
const requestsBeforeThread = 100;

interface Waiting {
  readonly resolve: (value: number) => void;
  readonly reject: (error: Error) => void;
}

interface RunningThread {
  readonly worker: Worker;
  readonly mailbox: Mailbox;
  /** The pending requests, oldest first. The thread replies in the same order. */
  readonly waiting: Waiting[];
  started: boolean;
  readonly exited: Promise<unknown>;
}

interface Asking {
  readonly request: () => FileRequest;
  /** Passes the request to the thread. The thread is woken afterwards. */
  readonly pass: (thread: RunningThread) => void;
}

/** On Deno, `receiveMessageOnPort` rejects a worker's `parentPort`, so the pool serves all requests there. */
const supportsThread = process.versions['deno'] === undefined;

export class FileRequests {
  readonly #entryPoint: URL;
  readonly #pool = new FilePool();
  #thread: RunningThread | undefined;
  #asked = 0;
  #failure: Error | undefined;
  #held = 0;

  constructor(entryPoint: URL) {
    this.#entryPoint = entryPoint;
  }

  /** True if the thread has exited unexpectedly. No request is pending then, and all later requests fail. */
  get failed(): boolean {
    return this.#failure !== undefined;
  }

  /** True if no request is pending and the thread has not failed. */
  get idle(): boolean {
    return this.#failure === undefined && this.#pool.idle && (this.#thread?.waiting.length ?? 0) === 0;
  }

  /** Records that a file is open, which keeps the thread running. */
  hold(): void {
    this.#held++;
  }

  /**
   * Records that a file was closed. If it was the last open file, stops the thread and resolves once the thread has
   * exited.
   */
  async release(): Promise<void> {
    this.#held--;
    await this.#endIfIdle();
  }

  /**
   * Executes a file request in the dedicated file I/O thread. Until that thread has started, syncs run in Node's thread
   * pool and other requests run synchronously.
   * @throws the operating system's error, or OperatingError `FILE_THREAD` if the thread has exited.
   */
  send(request: FileRequest): Promise<number> {
    // A directory sync does not count toward the number of requests after which the file thread is started.
    if (request[0] === 'syncDirectory' && !this.#thread) return this.#pool.do(request);
    return this.#ask(request[1], {
      request: () => request,
      pass: ({ worker }) => worker.postMessage(request),
    });
  }

  /**
   * Same as `send(['write', fd, syncs, ...writes])`, but uses the faster shared-memory mailbox when possible.
   * @returns the duration of the write and sync in milliseconds, excluding the time to pass it between threads
   */
  write(fd: number, writes: FlatWrites, { syncs }: SyncOptions): Promise<number> {
    const request = (): FileRequest => ['write', fd, syncs, ...writes];
    return this.#ask(fd, {
      request,
      pass({ worker, mailbox, waiting }) {
        // Use the shared-memory mailbox only if no other request is pending, because a mailbox write would overtake
        // requests that were sent earlier with `postMessage`.
        if (syncs && waiting.length === 1 && mailbox.put(fd, writes)) return;
        mailbox.learn(writes);
        worker.postMessage(request());
      },
    });
  }

  /**
   * Routes a request to the dedicated file I/O thread or to its fallback, the pool in `file-pool.ts`. The thread is
   * used once it has started and the pool has finished all earlier requests for this file.
   */
  #ask(file: number | string, { request, pass }: Asking): Promise<number> {
    if (this.#failure) return Promise.reject(this.#failure);
    if (supportsThread && (++this.#asked > requestsBeforeThread || this.#pool.hasWaited))
      this.#thread ??= this.#start();
    const thread = this.#thread;
    if (!thread?.started || this.#pool.serves(file)) return this.#pool.do(request());
    const { worker, mailbox, waiting } = thread;
    const reply = new Promise<number>((resolve, reject) => waiting.push({ resolve, reject }));
    if (waiting.length === 1) worker.ref();
    pass(thread);
    mailbox.ring();
    return reply;
  }

  #start(): RunningThread {
    const memory = new SharedArrayBuffer(mailboxBytes);
    // The worker inherits no environment or Node.js options, so it preloads no modules and starts in milliseconds.
    // `trackUnmanagedFds: false` keeps its files open when it exits: the main thread writes to them too, and their
    // descriptors must not be reused for other files.
    const options = { workerData: memory, env: {}, execArgv: [], trackUnmanagedFds: false };
    const worker = new Worker(this.#entryPoint, options);
    const exited = new Promise((resolve) => worker.once('exit', resolve));
    const thread: RunningThread = { worker, mailbox: new Mailbox(memory), waiting: [], started: false, exited };
    worker.on('message', (reply: FileReply) => this.#settle(thread, reply));
    worker.on('error', (error: unknown) => this.#fail(thread, errorMessageOf(error)));
    worker.on('exit', (code) => this.#fail(thread, `exit code ${code}`));
    // Unref the worker only after adding the listeners, because adding a `message` listener makes it keep the process
    // alive again.
    worker.unref();
    return thread;
  }

  #settle(thread: RunningThread, reply: FileReply): void {
    const { worker, waiting } = thread;
    if (reply === 'started') {
      thread.started = true;
      return;
    }
    const first = waiting.shift();
    assert(first !== undefined, 'each request has one reply');
    if (waiting.length === 0) worker.unref();
    if (typeof reply === 'number') first.resolve(reply);
    else first.reject(Object.assign(new Error(reply.message), { code: reply.code }));
  }

  /** Fails all requests, unless the thread was ended on purpose. */
  #fail(thread: RunningThread, why: string): void {
    if (this.#thread !== thread) return;
    this.#failure ??= new OperatingError('FILE_THREAD', `the file I/O thread exited: ${why}`);
    for (const { reject } of thread.waiting.splice(0)) reject(this.#failure);
  }

  async #endIfIdle(): Promise<void> {
    const thread = this.#thread;
    if (!thread || this.#held > 0 || thread.waiting.length > 0) return;
    this.#thread = undefined;
    thread.worker.ref();
    // Stop the thread through its shared-memory mailbox, because `terminate` may be lost on a thread that has not
    // started yet.
    thread.mailbox.end();
    await thread.exited;
  }
}
