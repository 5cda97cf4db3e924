/** Limits the memory and the work that an HTTP/2 peer can cause on a connection, and detects floods. */
import { ConnectionError, ErrorCode } from './protocol.ts';

/** A token bucket rate limiter that allows a burst and then a steady rate per second. */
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

  /**
   * Takes tokens from the bucket, and returns false if there were not enough. The tokens are deducted even then, so the
   * balance can become negative.
   */
  take(tokens = 1): boolean {
    const now = performance.now();
    this.#tokens = Math.min(this.#burst, this.#tokens + ((now - this.#filledAt) / 1000) * this.#perSecond);
    this.#filledAt = now;
    this.#tokens -= tokens;
    return this.#tokens >= 0;
  }
}

export interface ConnectionLimits {
  readonly maxConcurrentStreams: number;
  /**
   * The maximum size of a decoded header list, as in SETTINGS_MAX_HEADER_LIST_SIZE. It also limits the size of an
   * encoded header block.
   */
  readonly maxHeaderListBytes: number;
  /** The maximum number of CONTINUATION frames in one header block. */
  readonly maxContinuations: number;
  /**
   * The maximum number of request bytes, after decompression, that a connection buffers for its handlers. A stream that
   * exceeds the limit is reset.
   */
  readonly maxHeldBytes: number;
  /** The minimum interval between a client's pings while no responses are being sent to it. */
  readonly minPingIntervalMs: number;
  /**
   * The time without data from the peer after which it is pinged. The connection is closed if there is no response
   * within `keepaliveTimeoutMs`.
   */
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  /** The time within which the peer must send the connection preface and its first SETTINGS. */
  readonly handshakeTimeoutMs: number;
  /** How long the socket stays open after a connection error, so that the peer can read the GOAWAY frame. */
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
/**
 * Flood detection charges more for a frame that affects many streams. A frame counts as one additional frame against
 * the rate limit for each group of this many streams that it affects.
 */
const streamsPerNuisance = 256;

/** Detects floods by rate-limiting frames that cause work but make no progress on any request. */
export class FloodGuard {
  readonly #minPingIntervalMs: number;
  /** The rate limit for frames that are only acknowledged or ignored, and that do not advance any request. */
  readonly #nuisances = new RateLimit({ burst: 7500, perSecond: 500 });
  /**
   * The rate limit for streams that are reset before a response is sent. It counts the client's resets, and the
   * server's resets that a client error causes. Each such stream may already have started work.
   */
  readonly #resets = new RateLimit({ burst: 3000, perSecond: 200 });
  /**
   * The IDs of streams that this side recently reset. Frames may still arrive for them, because the peer may not have
   * seen the reset yet.
   */
  readonly #endedByUs = new Set<number>();
  #lastPingAt = 0;
  #pingStrikes = 0;

  constructor({ minPingIntervalMs }: Pick<ConnectionLimits, 'minPingIntervalMs'>) {
    this.#minPingIntervalMs = minPingIntervalMs;
  }

  /**
   * Counts a useless frame against the flood limit.
   * @param streams the number of streams that had to be visited to process the frame
   * @throws ConnectionError ENHANCE_YOUR_CALM if the limit is exceeded
   */
  count(streams = 0): void {
    if (this.#nuisances.take(1 + streams / streamsPerNuisance)) return;
    throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too many empty frames');
  }

  /**
   * Counts a stream that was reset before its response was sent.
   * @throws ConnectionError ENHANCE_YOUR_CALM if there are too many resets
   */
  countReset(): void {
    if (!this.#resets.take()) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too many resets');
  }

  /**
   * Counts a ping from the client. A ping that follows the previous one too soon is a strike, and any other ping resets
   * the strikes. `excused` means that response data was sent since the last ping. Such a ping is always allowed,
   * because clients use it to estimate bandwidth.
   * @throws ConnectionError ENHANCE_YOUR_CALM after too many strikes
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
 * Detects a stall by counting the consecutive checks in which a progress value has not changed. If the checks run at
 * regular intervals, no timer per stream or connection is needed.
 */
export class StallCounter {
  #seen: number | undefined;
  #looks = 0;

  /**
   * Records the current progress value, and returns the number of consecutive earlier checks that saw the same value.
   */
  look(progress: number): number {
    this.#looks = progress === this.#seen ? this.#looks + 1 : 0;
    this.#seen = progress;
    return this.#looks;
  }
}
