/**
 * Limits the time for which a server reads requests in one iteration of the event loop. Node reads up to 2 MiB from each
 * socket before it runs any timer or other socket's callback. A few clients that send faster than the server works would
 * thus stretch an iteration to seconds.
 */
import { atIterationEnd } from '@flotilla/base';

/** A smaller chunk has emptied its socket, and is not timed. This is the size of a TLS record. */
export const fullChunkBytes = 16 * 1024;

/**
 * A slow server reads for up to `maxSlices` times as long, until it has read this much. Otherwise a flood would stay in
 * the sockets, where the server can neither count nor refuse it.
 */
const minBytes = 256 * 1024;
const maxSlices = 6;

export class ReadSlice {
  readonly #sliceMs: number;
  /** The time that this iteration has spent on full chunks, or undefined if its end is not awaited. */
  #spentMs: number | undefined;
  #readBytes = 0;
  /** The time since which every iteration has used up its slice. */
  #backlogSinceMs: number | undefined;
  readonly #waiting = new Set<() => void>();

  constructor(sliceMs: number) {
    this.#sliceMs = sliceMs;
  }

  /** The time in milliseconds for which the server has not caught up with its input. */
  get backlogMs(): number {
    return this.#backlogSinceMs === undefined ? 0 : performance.now() - this.#backlogSinceMs;
  }

  /**
   * Records the time that a connection has spent on a full chunk. Returns true if the connection should pause. `resume`
   * is then called at the end of the iteration.
   */
  spend({ durationMs, bytes }: { readonly durationMs: number; readonly bytes: number }, resume: () => void): boolean {
    if (this.#spentMs === undefined) atIterationEnd(this.#end);
    this.#spentMs = (this.#spentMs ?? 0) + durationMs;
    this.#readBytes += bytes;
    if (this.#spentMs < this.#sliceMs * (this.#readBytes < minBytes ? maxSlices : 1)) return false;
    this.#waiting.add(resume);
    return true;
  }

  readonly #end = (): void => {
    this.#readBytes = 0;
    if (this.#waiting.size === 0) {
      this.#spentMs = this.#backlogSinceMs = undefined;
      return;
    }
    this.#spentMs = 0;
    this.#backlogSinceMs ??= performance.now();
    atIterationEnd(this.#end);
    for (const resume of this.#waiting) resume();
    this.#waiting.clear();
  };
}
