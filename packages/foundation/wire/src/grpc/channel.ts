/**
 * Manages a client's connection to one gRPC server, which all calls share. The first call opens the connection. After
 * it is lost, the next call reopens it.
 *
 * Invariants: a call is queued here only before it has started, and it leaves the queue through exactly one of `begin`,
 * `refuse` or `withdraw`. After a failed connection attempt, calls fail immediately until the next attempt is due.
 */
import {
  type Backoff,
  type Timer,
  createBackoff,
  startTimer,
  systemRandomness,
  deferToEventLoop,
} from '@flotilla/base';
import type { ConnectionUser } from '../http2/client-connection.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { textOfLoss } from './answer.ts';
import type { CallConnection } from './call-connection.ts';
import { Deadlines } from './deadlines.ts';

/** A call that is queued on a channel and has not been sent yet. */
export interface WaitingCall {
  /** If true, the call stays queued when a connection attempt fails, instead of being rejected. */
  readonly waitForReady: boolean;
  /** Called to start the call once the connection is ready and can accept another stream. */
  begin(connection: CallConnection): void;
  /** Called if the call cannot be started, because connecting failed or the channel is closed. */
  refuse(error: RpcError): void;
}

export interface CallChannelOptions {
  readonly scheme: 'http' | 'https';
  readonly authority: string;
  /** Starts a connection attempt. It must not call the callbacks of `user` synchronously. */
  readonly open: (user: ConnectionUser) => CallConnection;
  readonly maxReceiveBytes: number;
  readonly maxFieldBytes: number | undefined;
  readonly maxReconnectBackoffMs: number;
}

type State =
  | { readonly kind: 'idle' | 'closed' }
  | { readonly kind: 'connecting' | 'ready'; readonly connection: CallConnection }
  /**
   * The last connection attempt failed. `untilMs` is the `performance.now()` time at which the next attempt is allowed.
   */
  | { readonly kind: 'failed'; readonly reason: string; readonly untilMs: number };

export class CallChannel {
  readonly options: CallChannelOptions;
  readonly deadlines = new Deadlines();
  readonly #backoff: Backoff;
  readonly #waiting = new Set<WaitingCall>();
  #state: State = { kind: 'idle' };
  #attempts: (() => void)[] = [];
  #retry: Timer | undefined;
  /** True if a `setImmediate` callback is already scheduled to reject the queued calls. */
  #isRefusing = false;

  constructor(options: CallChannelOptions) {
    this.options = options;
    this.#backoff = createBackoff({ initialMs: 50, maxMs: options.maxReconnectBackoffMs }, systemRandomness);
  }

  get isReady(): boolean {
    return this.#state.kind === 'ready';
  }

  /**
   * Starts a call immediately if the connection has capacity. Otherwise it queues the call, and connects if necessary.
   */
  submit(call: WaitingCall): void {
    const state = this.#state;
    if (state.kind === 'ready' && this.#waiting.size === 0 && state.connection.hasCapacity) {
      return call.begin(state.connection);
    }
    if (state.kind === 'closed') return call.refuse(neverSent('the channel is closed'));
    this.#waiting.add(call);
    this.#connect();
  }

  /** Removes a call from the queue, if it is still there, after it was canceled or timed out. */
  withdraw(call: WaitingCall): void {
    if (this.#waiting.size > 0) this.#waiting.delete(call);
  }

  /** Connects if not already connected. Calls `onSettled` once the server has accepted or refused the connection. */
  attempt(onSettled: () => void): void {
    this.#connect();
    const { kind } = this.#state;
    if (kind === 'connecting') this.#attempts.push(onSettled);
    else onSettled();
  }

  /** Drops the connection as if it had been lost. Its active calls fail, and the next call reconnects. */
  disconnect(reason: string): void {
    if ('connection' in this.#state) this.#state.connection.destroy(new Error(reason));
  }

  /** Closes the channel. New and queued calls are rejected, and calls in progress are allowed to finish. */
  close(): void {
    const state = this.#state;
    this.#state = { kind: 'closed' };
    this.#retry?.cancel();
    if ('connection' in state) state.connection.closeWhenIdle();
    this.#refuseWaiting('the channel is closed', { all: true });
    this.#settle();
  }

  #connect(): void {
    const state = this.#state;
    if (state.kind === 'idle') return this.#open();
    if (state.kind !== 'failed') return;
    if (performance.now() >= state.untilMs) return this.#open();
    this.#refuseSoon();
    if (this.#retry || ![...this.#waiting].some(({ waitForReady }) => waitForReady)) return;
    this.#retry = startTimer(Math.ceil(state.untilMs - performance.now()), () => {
      this.#retry = undefined;
      this.#connect();
    });
  }

  /**
   * Rejects the queued calls in a later event loop iteration, so that a caller that retries in a tight loop cannot
   * block the process.
   */
  #refuseSoon(): void {
    if (this.#isRefusing) return;
    this.#isRefusing = true;
    deferToEventLoop(() => {
      this.#isRefusing = false;
      if (this.#state.kind === 'failed') this.#refuseWaiting(this.#state.reason, { all: false });
    });
  }

  #open(): void {
    const connection: CallConnection = this.options.open({
      onReady: () => this.#connected(connection),
      onCapacity: () => this.#useCapacity(connection),
      onLeaving: (reason) => this.#left(connection, reason),
    });
    this.#state = { kind: 'connecting', connection };
  }

  #connected(connection: CallConnection): void {
    if (!this.#isCurrent(connection)) return;
    this.#state = { kind: 'ready', connection };
    this.#backoff.reset();
    this.#settle();
    this.#useCapacity(connection);
  }

  #useCapacity(connection: CallConnection): void {
    const state = this.#state;
    if (state.kind !== 'ready' || state.connection !== connection) return;
    for (const call of this.#waiting) {
      if (!connection.hasCapacity) break;
      this.#waiting.delete(call);
      call.begin(connection);
    }
  }

  /**
   * Called when the connection stops accepting calls. If it had been ready, the next call reconnects immediately. If it
   * never became ready, the channel backs off first.
   */
  #left(connection: CallConnection, reason: Error): void {
    if (!this.#isCurrent(connection)) return;
    if (this.#state.kind === 'ready') {
      this.#state = { kind: 'idle' };
    } else {
      const untilMs = performance.now() + this.#backoff.nextMs();
      this.#state = { kind: 'failed', reason: textOfLoss(reason), untilMs };
      this.#settle();
    }
    if (this.#waiting.size > 0) this.#connect();
  }

  #isCurrent(connection: CallConnection): boolean {
    return 'connection' in this.#state && this.#state.connection === connection;
  }

  #refuseWaiting(reason: string, { all }: { readonly all: boolean }): void {
    for (const call of this.#waiting) {
      if (call.waitForReady && !all) continue;
      this.#waiting.delete(call);
      call.refuse(neverSent(`no connection: ${reason}`));
    }
  }

  #settle(): void {
    const attempts = this.#attempts;
    this.#attempts = [];
    for (const onSettled of attempts) onSettled();
  }
}

function neverSent(reason: string): RpcError {
  return new RpcError(StatusCode.UNAVAILABLE, reason, { wasNeverSent: true });
}
