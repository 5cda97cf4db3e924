/**
 * Defines a flow control seat, and estimates how many seats a request needs. A request occupies its seat until its
 * response has been sent, which includes the time of a slow upload and the time in which the client does not read the
 * response.
 */
import { type ApiError, tooManyRequests } from '@flotilla/api';
import type { BurstPacer } from './pacing.ts';

export interface Seat {
  /**
   * Counts memory that the request holds until it leaves its seat. A negative size releases memory.
   * @throws ApiError TooManyRequests if the user, the priority level or the server holds too much already.
   */
  readonly hold: (bytes: number) => void;
  /** Counts a finished response like `hold`, but never refuses that of a write, which has taken effect. */
  holdResponse(bytes: number): void;
  /** The pacer of the seat's priority level, which each request of a batch must pass. */
  readonly bursts: BurstPacer;
  leave(): void;
  /** The response headers that identify the FlowSchema and priority level; undefined until these objects are stored. */
  readonly headers: Readonly<Record<string, string>> | undefined;
}

export function tooMany(): ApiError {
  return tooManyRequests('Too many requests, please try again later.', 1);
}

// Maximum number of seats that one expensive request can occupy.

const most = 10;

/** The number of scanned objects for which a list request occupies one seat, as in Kubernetes. */
const objectsPerSeat = 100;
const creationsPerSeat = 20;

/**
 * Returns the number of seats that a list request occupies.
 * @param limit the page size, or 0 for no limit.
 */
export function listWidth(objects: number, limit: number): number {
  return seatsFor(limit > 0 ? Math.min(limit, objects) : objects, objectsPerSeat);
}

export function creationsWidth(creations: number): number {
  return seatsFor(creations, creationsPerSeat);
}

function seatsFor(objects: number, perSeat: number): number {
  return Math.min(most, Math.max(1, Math.ceil(objects / perSeat)));
}
