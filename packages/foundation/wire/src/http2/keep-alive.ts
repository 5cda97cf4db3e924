/**
 * Detects a dead HTTP/2 peer. A peer that has sent nothing for a while is pinged, and is disconnected if it does not
 * respond. Each connection has one timer, which is reset at most once per interval, so keepalive adds no overhead on a
 * busy connection.
 */
import { startTimer, type Timer } from '@flotilla/base';

export interface KeepAliveOptions {
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  readonly handshakeTimeoutMs: number;
  readonly ping: (payload: number) => void;
  readonly giveUp: () => void;
  /**
   * Returns true if no call is in progress. No pings are sent then, because silence is normal and servers reject pings
   * on idle connections. Default: never idle.
   */
  readonly isIdle?: () => boolean;
}

export class KeepAlive {
  readonly #options: KeepAliveOptions;
  #timer: Timer;
  #connected = false;
  #heard = true;
  /** True while a keepalive ping is outstanding and nothing has been received from the peer since. */
  #doubting = false;
  #pings = 0;
  #asked: { readonly payload: number; readonly onAnswer: () => void } | undefined;

  constructor(options: KeepAliveOptions) {
    this.#options = options;
    this.#timer = startTimer(options.handshakeTimeoutMs, options.giveUp, { unref: true });
  }

  /**
   * Ends the handshake timeout and starts the keepalive checks. Call it when the peer's first SETTINGS have arrived.
   */
  connected(): void {
    if (this.#connected) return;
    this.#connected = true;
    this.#watch();
  }

  /** Records that the peer is alive. Call it whenever data arrives. */
  heard(): void {
    this.#heard = true;
    if (this.#doubting) this.#watch();
  }

  /**
   * Sends a ping and calls `onAnswer` when it is acknowledged. At that point, everything that the peer sent earlier has
   * been read.
   */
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
