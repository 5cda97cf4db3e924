/**
 * A request holds its seat from the arrival of its head until its answer has left. So a request that arrives slowly counts too, and so does
 * an answer that the client does not read.
 */
import { type ApiError, tooManyRequests } from '@flotilla/api';

export interface Seat {
  /** Counts bytes of the answer that are kept in memory until the client has read them. @throws ApiError TooManyRequests. */
  hold(bytes: number): void;
  leave(): void;
  /** Kubernetes' headers that name the flow schema and priority level of the request; undefined until these objects are stored. */
  readonly headers: Readonly<Record<string, string>> | undefined;
}

export function tooMany(): ApiError {
  return tooManyRequests('Too many requests, please try again later.', 1);
}

// How many seats a request is worth, if it is more work than others.

const most = 10;

/** As in Kubernetes, a list takes one seat for this many objects that it must scan. */
const objectsPerSeat = 100;
const creationsPerSeat = 20;

/** @param limit the page's; 0: none. */
export function listWidth(objects: number, limit: number): number {
  return seatsFor(limit > 0 ? Math.min(limit, objects) : objects, objectsPerSeat);
}

export function creationsWidth(creations: number): number {
  return seatsFor(creations, creationsPerSeat);
}

function seatsFor(objects: number, perSeat: number): number {
  return Math.min(most, Math.max(1, Math.ceil(objects / perSeat)));
}
