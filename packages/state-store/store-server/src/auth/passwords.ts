/**
 * Hashes and verifies passwords with bcrypt. One hash takes about 0.1 s of CPU, so a worker thread computes it to avoid
 * delaying Raft heartbeats. The thread starts on first use.
 *
 * Requests wait in a queue. Equal ones share a hash, so that the replicas of a client can all log in at once, and a
 * request is skipped if all its callers have given up.
 *
 * Invariant: the thread works on the first request of the queue, and on no other.
 */
import { Worker } from 'node:worker_threads';
import { toRpcError } from '@flotilla/mvcc';
import type { CallContext } from '@flotilla/wire';
import type { PasswordReply, PasswordRequest } from './bcrypt-thread.ts';

/** Maximum memory of the waiting calls, which is enough for 8,000 ordinary logins. Further calls are told to retry. */
const maxWaitingBytes = 16 * 1024 * 1024;
/** The memory that a call takes besides its request. */
const callBytes = 2_000;
/** Maximum length of a password in bytes. bcrypt would ignore any bytes beyond it. */
const maxPasswordBytes = 72;

type Call = Pick<CallContext, 'signal' | 'requestBytes'>;

interface Waiting {
  readonly call: Call;
  readonly bytes: number;
  resolve(reply: PasswordReply): void;
  reject(error: Error): void;
}

interface Job {
  readonly request: PasswordRequest;
  readonly waiting: Waiting[];
}

export class Passwords {
  readonly #cost: number;
  #worker: Worker | undefined;
  readonly #queue = new Map<string | symbol, Job>();
  #waitingBytes = 0;
  #isClosed = false;

  /** @param cost the bcrypt cost, from 4 to 31: the base-2 logarithm of the number of rounds */
  constructor(cost: number) {
    this.#cost = cost;
  }

  /**
   * Returns the bcrypt hash of a password.
   * @throws RpcError if the password is too long, or too many requests are queued.
   */
  async hash(password: string, call: Call): Promise<Uint8Array> {
    if (Buffer.byteLength(password) > maxPasswordBytes) throw toRpcError('passwordTooLong');
    return Buffer.from(String(await this.#ask({ kind: 'hash', password, cost: this.#cost }, call)));
  }

  /**
   * Returns true if the password matches the hash.
   * @throws RpcError if too many requests are queued.
   */
  async fits(password: string, hash: Uint8Array, call: Call): Promise<boolean> {
    if (hash.length === 0) return false;
    return (await this.#ask({ kind: 'compare', password, hash: Buffer.from(hash).toString() }, call)) === true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#failAll(toRpcError('serverStopped'));
    await this.#worker?.terminate();
  }

  #ask(request: PasswordRequest, call: Call): Promise<PasswordReply> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) return reject(toRpcError('serverStopped'));
      const bytes = callBytes + call.requestBytes.length;
      if (this.#waitingBytes + bytes > maxWaitingBytes) return reject(toRpcError('busy'));
      this.#waitingBytes += bytes;
      const wasIdle = this.#queue.size === 0;
      // Each new hash needs its own salt, so only comparisons are shared.
      const key = request.kind === 'compare' ? `${request.hash} ${request.password}` : Symbol();
      const job = this.#queue.get(key) ?? { request, waiting: [] };
      this.#queue.set(key, job);
      job.waiting.push({ call, bytes, resolve, reject });
      if (wasIdle) this.#sendNext();
    });
  }

  #sendNext(): void {
    for (const { request, waiting } of this.#queue.values()) {
      if (waiting.some(({ call }) => !call.signal.aborted))
        return (this.#worker ??= this.#start()).postMessage(request);
      for (const { reject } of this.#takeFirst()) reject(toRpcError('requestCanceled'));
    }
  }

  #takeFirst(): readonly Waiting[] {
    const [first] = this.#queue;
    if (!first) return [];
    const [key, { waiting }] = first;
    this.#queue.delete(key);
    for (const { bytes } of waiting) this.#waitingBytes -= bytes;
    return waiting;
  }

  #start(): Worker {
    const worker = new Worker(new URL('./bcrypt-thread.js', import.meta.url));
    // The worker need not keep the process alive, because any caller that awaits a hash has an open gRPC call that
    // does.
    worker.unref();
    worker.on('message', (reply: PasswordReply) => {
      for (const { resolve } of this.#takeFirst()) resolve(reply);
      this.#sendNext();
    });
    worker.on('error', (error) => {
      this.#worker = undefined;
      this.#failAll(error instanceof Error ? error : new Error('the password hashing thread failed'));
    });
    return worker;
  }

  #failAll(error: Error): void {
    while (this.#queue.size > 0) for (const { reject } of this.#takeFirst()) reject(error);
  }
}
