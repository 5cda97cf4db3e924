/**
 * The keys of a work queue. An item's value is written once. Its small marker moves between three places, each time in
 * one transaction, so the item is always in exactly one state. The workers are a group (`membership.ts`).
 *
 *   NAME/items/ID           the value
 *   NAME/waiting/ID         the marker of an item that a worker can claim
 *   NAME/claimed/LEASE/ID   the marker of an item that this member has claimed. It fences the member's writes
 *   NAME/failed/ID          the marker of an item that was set aside
 */
import { randomBytes } from 'node:crypto';
import { decodeUtf8 } from '@flotilla/base';
import type { BytesLike, KeyValue, Operation } from '@flotilla/store-client';
import type { Connection } from '../connection.ts';
import type { Keyspace } from '../keyspace.ts';

export interface Marker {
  /** How often the item has been claimed. */
  readonly attempts: number;
  /** Set if the last worker vanished while it had the item. */
  readonly wasAbandoned?: true;
  readonly error?: string;
}

export interface QueueKeys<T = unknown> {
  readonly connection: Connection;
  /** The queue's name and a slash. */
  readonly prefix: string;
  readonly items: Keyspace<T>;
}

const processId = randomBytes(8).toString('hex');
let lastTick = 0;

/** Returns an ID that sorts by the time of its creation, and after all earlier IDs of this process. */
export function createItemId({ clock }: Connection): string {
  lastTick = Math.max(lastTick + 1, clock.wallMs() * 1000);
  return `${lastTick.toString(36).padStart(11, '0')}-${processId}`;
}

export function readMarker({ value }: KeyValue): Marker {
  return JSON.parse(decodeUtf8(value)) as Marker;
}

export function moveMarker(from: BytesLike, to: string, marker: Marker): Operation[] {
  return [
    { type: 'deleteRange', key: from },
    { type: 'put', key: to, value: JSON.stringify(marker) },
  ];
}
