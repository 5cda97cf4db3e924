/**
 * A client's connection to one server, shared by all calls. The first call opens it, and after a loss the next call
 * opens it again.
 *
 * Invariants: a call waits here only before it has begun, and ends its wait by exactly one of `begin` and `refuse`,
 * unless it is withdrawn. After a failed connection attempt, calls fail at once until the next attempt is due.
 */
import { type Backoff, type Timer, createBackoff, startTimer, systemRandomness } from '@flotilla/base';
import type { ConnectionUser } from '../http2/client-connection.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { textOfLoss } from './answer.ts';
import type { CallConnection } from './call-connection.ts';
import { Deadlines } from './deadlines.ts';

/** A call that has not begun. */
export interface WaitingCall {
  /** Whether it waits for a connection where there is none. */
  readonly waitForReady: boolean;
  /** Called when the connection has room for the call. */
  begin(connection: CallConnection): void;
  /** Called when the call cannot begin. */
  refuse(error: RpcError): void;
}

export interface CallChannelOptions {
  readonly scheme: 'http' | 'https';
  readonly authority: string;
  /** Starts a connection attempt. `user` is never called synchronously. */
  readonly open: (user: ConnectionUser) => CallConnection;
  readonly maxReceiveBytes: number;
  readonly maxFieldBytes: number | undefined;
  readonly maxReconnectBackoffMs: number;
}

type State =
  | { readonly kind: 'idle' | 'closed' }
  | { readonly kind: 'connecting' | 'ready'; readonly connection: CallConnection }
  /** `untilMs` on the clock of `performance.now()`. */
  | { readonly kind: 'failed'; readonly reason: string; readonly untilMs: number };

export class CallChannel {
  readonly options: CallChannelOptions;
  readonly deadlines = new Deadlines();
  readonly #backoff: Backoff;
  readonly #waiting = new Set<WaitingCall>();
  #state: State = { kind: 'idle' };
  #attempts: (() => void)[] = [];
  #retry: Timer | undefined;
  /** Whether a later turn is scheduled to refuse the waiting calls. */
  #isRefusing = false;

  constructor(options: CallChannelOptions) {
    this.options = options;
    this.#backoff = createBackoff({ initialMs: 50, maxMs: options.maxReconnectBackoffMs }, systemRandomness);
  }

  get isReady(): boolean {
    return this.#state.kind === 'ready';
  }

  /** Begins the call, now or once there is room for it. */
  submit(call: WaitingCall): void {
    const state = this.#state;
    if (state.kind === 'ready' && this.#waiting.size === 0 && state.connection.hasCapacity) {
      return call.begin(state.connection);
    }
    if (state.kind === 'closed') return call.refuse(neverSent('the channel is closed'));
    this.#waiting.add(call);
    this.#connect();
  }

  /** Removes a call that has ended, in case it is still waiting. */
  withdraw(call: WaitingCall): void {
    if (this.#waiting.size > 0) this.#waiting.delete(call);
  }

  /** Connects, unless that is done. Calls back when the server has taken or refused the connection. */
  attempt(onSettled: () => void): void {
    this.#connect();
    const { kind } = this.#state;
    if (kind === 'connecting') this.#attempts.push(onSettled);
    else onSettled();
  }

  /** Ends the connection as if it were lost: the calls on it fail, and the next call opens another. */
  disconnect(reason: string): void {
    if ('connection' in this.#state) this.#state.connection.destroy(new Error(reason));
  }

  /** Accepts no more calls. Running calls may finish. */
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

  /** Refuses the waiting calls in a later turn, so that a caller that retries in a loop does not block the process. */
  #refuseSoon(): void {
    if (this.#isRefusing) return;
    this.#isRefusing = true;
    setImmediate(() => {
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

  /** Called when the connection takes no more calls. If it had worked, the next call opens a new one at once. */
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
