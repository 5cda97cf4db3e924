/** Limits on what a peer can make a connection keep or do. */
import { ConnectionError, ErrorCode } from './protocol.ts';

/**
 * A token bucket against floods: it allows a burst, and a rate for each second. The clock is read only when the bucket
 * is used.
 */
export class RateLimit {
  readonly #burst: number;
  readonly #perSecond: number;
  #tokens: number;
  #filledAt = 0;

  constructor({ burst, perSecond }: { readonly burst: number; readonly perSecond: number }) {
    this.#burst = burst;
    this.#perSecond = perSecond;
    this.#tokens = burst;
  }

  /** False when the tokens did not suffice. They are taken even then. */
  take(tokens = 1): boolean {
    if (this.#tokens - tokens < this.#burst >> 1) {
      const now = performance.now();
      this.#tokens = Math.min(this.#burst, this.#tokens + ((now - this.#filledAt) / 1000) * this.#perSecond);
      this.#filledAt = now;
    }
    this.#tokens -= tokens;
    return this.#tokens >= 0;
  }
}

export interface ConnectionLimits {
  readonly maxConcurrentStreams: number;
  /** The largest list of header fields, as in SETTINGS_MAX_HEADER_LIST_SIZE; also the largest block. */
  readonly maxHeaderListBytes: number;
  /** Most frames by which a header block may go on. */
  readonly maxContinuations: number;
  /** Most bytes of requests that wait for their handlers, after decompression; a stream that brings more is ended. */
  readonly maxHeldBytes: number;
  /** Least time between pings of a client that gets no answers meanwhile. */
  readonly minPingIntervalMs: number;
  /** A client that is silent for this time is pinged, and given up when it does not answer in time. */
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  /** The preface and the first SETTINGS are due within this time. */
  readonly handshakeTimeoutMs: number;
  /** How long the peer gets to read the reason when a connection is closed for an error. */
  readonly lingerMs: number;
}

export const defaultLimits: ConnectionLimits = {
  maxConcurrentStreams: 100_000,
  maxHeaderListBytes: 64 * 1024,
  maxContinuations: 16,
  maxHeldBytes: 64 * 1024 * 1024,
  minPingIntervalMs: 5000,
  keepaliveMs: 2 * 3600 * 1000,
  keepaliveTimeoutMs: 20_000,
  handshakeTimeoutMs: 10_000,
  lingerMs: 1000,
};

/** The number of excess pings that are tolerated, as in gRPC's own servers. */
const maxPingStrikes = 2;
const maxRememberedResets = 1024;
/** Visiting this many streams counts as much as one useless frame. */
const streamsPerNuisance = 256;

/** Counts frames that cost work and achieve nothing, to detect floods. */
export class FloodGuard {
  readonly #minPingIntervalMs: number;
  /** Frames that are answered or ignored without anything being done for the client. */
  readonly #nuisances = new RateLimit({ burst: 5000, perSecond: 500 });
  /** Streams that a client resets, or makes us reset, before they are answered: each may have started work. */
  readonly #resets = new RateLimit({ burst: 2000, perSecond: 200 });
  /** Streams that we ended with an error, whose client may not know yet. */
  readonly #endedByUs = new Set<number>();
  #lastPingAt = 0;
  #pingStrikes = 0;

  constructor({ minPingIntervalMs }: Pick<ConnectionLimits, 'minPingIntervalMs'>) {
    this.#minPingIntervalMs = minPingIntervalMs;
  }

  /** @param streams how many streams the frame makes us visit. @throws ConnectionError ENHANCE_YOUR_CALM. */
  count(streams = 0): void {
    if (this.#nuisances.take(1 + streams / streamsPerNuisance)) return;
    throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too many empty frames');
  }

  /** @throws ConnectionError ENHANCE_YOUR_CALM. */
  countReset(): void {
    if (!this.#resets.take()) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too many resets');
  }

  /**
   * A ping is excused when answers were written since the last one: clients use such pings to measure bandwidth. A ping
   * after the minimum interval resets the count.
   * @throws ConnectionError ENHANCE_YOUR_CALM.
   */
  countPing({ excused }: { readonly excused: boolean }): void {
    this.count();
    const now = performance.now();
    const early = this.#lastPingAt > 0 && now - this.#lastPingAt < this.#minPingIntervalMs;
    this.#lastPingAt = now;
    this.#pingStrikes = early && !excused ? this.#pingStrikes + 1 : 0;
    if (this.#pingStrikes > maxPingStrikes) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too_many_pings');
  }

  rememberReset(streamId: number): void {
    this.#endedByUs.add(streamId);
    if (this.#endedByUs.size <= maxRememberedResets) return;
    for (const oldest of this.#endedByUs) {
      this.#endedByUs.delete(oldest);
      return;
    }
  }

  wasReset(streamId: number): boolean {
    return this.#endedByUs.has(streamId);
  }
}

/**
 * Counts for how many checks a number has not changed. With checks at regular intervals, no timer is needed for each
 * item.
 */
export class StallCounter {
  #seen: number | undefined;
  #looks = 0;

  /** @returns how many looks in a row before this one have found the same number. */
  look(progress: number): number {
    this.#looks = progress === this.#seen ? this.#looks + 1 : 0;
    this.#seen = progress;
    return this.#looks;
  }
}
