/**
 * Detects a dead peer: a silent peer is pinged, and dropped if it does not answer. Each connection has one timer, which
 * is reset at most once an interval, so a busy connection costs nothing.
 */
import { startTimer, type Timer } from '@flotilla/base';

export interface KeepAliveOptions {
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  readonly handshakeTimeoutMs: number;
  readonly ping: (payload: number) => void;
  readonly giveUp: () => void;
  /** Whether no call is running. Silence is normal then, and servers object to pings. Default: never idle. */
  readonly isIdle?: () => boolean;
}

export class KeepAlive {
  readonly #options: KeepAliveOptions;
  #timer: Timer;
  #connected = false;
  #heard = true;
  /** Whether a ping is waiting for the answer that shows that the peer is alive. */
  #doubting = false;
  #pings = 0;
  #asked: { readonly payload: number; readonly onAnswer: () => void } | undefined;

  constructor(options: KeepAliveOptions) {
    this.#options = options;
    this.#timer = startTimer(options.handshakeTimeoutMs, options.giveUp, { unref: true });
  }

  /** Call this when the peer's first SETTINGS have arrived. */
  connected(): void {
    if (this.#connected) return;
    this.#connected = true;
    this.#watch();
  }

  /** Call this whenever data has arrived. */
  heard(): void {
    this.#heard = true;
    if (this.#doubting) this.#watch();
  }

  /** Pings, and calls back when the peer has answered; what it sent before has been read then. */
  ask(onAnswer: () => void): void {
    this.#pings++;
    this.#asked = { payload: this.#pings, onAnswer };
    this.#options.ping(this.#pings);
  }

  answered(payload: number): void {
    const asked = this.#asked;
    if (asked?.payload !== payload) return;
    this.#asked = undefined;
    asked.onAnswer();
  }

  stop(): void {
    this.#timer.cancel();
    this.#asked = undefined;
  }

  #watch(): void {
    this.#timer.cancel();
    this.#doubting = false;
    this.#heard = false;
    this.#timer = startTimer(this.#options.keepaliveMs, () => this.#check(), { unref: true });
  }

  #check(): void {
    if (this.#heard || this.#options.isIdle?.() === true) return this.#watch();
    this.#pings++;
    this.#options.ping(this.#pings);
    this.#doubting = true;
    this.#timer = startTimer(this.#options.keepaliveTimeoutMs, this.#options.giveUp, { unref: true });
  }
}
