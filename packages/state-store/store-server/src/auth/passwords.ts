/**
 * Hashes and verifies passwords with bcrypt. One hash takes about 0.1 s of CPU, so a worker thread computes it to avoid
 * delaying Raft heartbeats. The thread starts on first use.
 *
 * Invariant: the thread replies in request order, so each reply belongs to the oldest waiting call.
 */
import { Worker } from 'node:worker_threads';
import { toRpcError } from '@flotilla/mvcc';
import type { PasswordReply, PasswordRequest } from './bcrypt-thread.ts';

/** Maximum number of password requests queued for the thread. Further requests are rejected. */
const maxWaiting = 256;
/** Maximum length of a password in bytes. bcrypt would ignore any bytes beyond it. */
const maxPasswordBytes = 72;

interface Waiting {
  resolve(reply: PasswordReply): void;
  reject(error: Error): void;
}

export class Passwords {
  readonly #cost: number;
  #worker: Worker | undefined;
  #waiting: Waiting[] = [];
  #isClosed = false;

  /** @param cost the bcrypt cost, from 4 to 31: the base-2 logarithm of the number of rounds */
  constructor(cost: number) {
    this.#cost = cost;
  }

  /**
   * Returns the bcrypt hash of a password.
   * @throws RpcError if the password is too long, or too many requests are queued.
   */
  async hash(password: string): Promise<Uint8Array> {
    if (Buffer.byteLength(password) > maxPasswordBytes) throw toRpcError('passwordTooLong');
    return Buffer.from(String(await this.#ask({ kind: 'hash', password, cost: this.#cost })));
  }

  /**
   * Returns true if the password matches the hash.
   * @throws RpcError if too many requests are queued.
   */
  async fits(password: string, hash: Uint8Array): Promise<boolean> {
    if (hash.length === 0) return false;
    return (await this.#ask({ kind: 'compare', password, hash: Buffer.from(hash).toString() })) === true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#failAll(toRpcError('serverStopped'));
    await this.#worker?.terminate();
  }

  #ask(request: PasswordRequest): Promise<PasswordReply> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) return reject(toRpcError('serverStopped'));
      if (this.#waiting.length >= maxWaiting) return reject(toRpcError('tooManyRequests'));
      this.#waiting.push({ resolve, reject });
      this.#worker ??= this.#start();
      this.#worker.postMessage(request);
    });
  }

  #start(): Worker {
    const worker = new Worker(new URL('./bcrypt-thread.js', import.meta.url));
    // The worker need not keep the process alive, because any caller that awaits a hash has an open gRPC call that
    // does.
    worker.unref();
    worker.on('message', (reply: PasswordReply) => this.#waiting.shift()?.resolve(reply));
    worker.on('error', (error) => {
      this.#worker = undefined;
      this.#failAll(error instanceof Error ? error : new Error('the password hashing thread failed'));
    });
    return worker;
  }

  #failAll(error: Error): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { reject } of waiting) reject(error);
  }
}
