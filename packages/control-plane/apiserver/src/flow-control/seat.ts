/**
 * A request holds its seat until its response has been sent. So slow uploads count, and so do responses that the client
 * does not read.
 */
import { type ApiError, tooManyRequests } from '@flotilla/api';

export interface Seat {
  /** Accounts for response bytes that are buffered until the client reads them. @throws ApiError TooManyRequests. */
  hold(bytes: number): void;
  leave(): void;
  /** The response headers that identify the FlowSchema and priority level; undefined until these objects are stored. */
  readonly headers: Readonly<Record<string, string>> | undefined;
}

export function tooMany(): ApiError {
  return tooManyRequests('Too many requests, please try again later.', 1);
}

// Work estimation: expensive requests take several seats.

const most = 10;

/** As in Kubernetes, a list takes one seat for this many objects that it must scan. */
const objectsPerSeat = 100;
const creationsPerSeat = 20;

/** @param limit the page size; 0 for no limit. */
export function listWidth(objects: number, limit: number): number {
  return seatsFor(limit > 0 ? Math.min(limit, objects) : objects, objectsPerSeat);
}

export function creationsWidth(creations: number): number {
  return seatsFor(creations, creationsPerSeat);
}

function seatsFor(objects: number, perSeat: number): number {
  return Math.min(most, Math.max(1, Math.ceil(objects / perSeat)));
}
