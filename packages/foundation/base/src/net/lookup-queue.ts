/**
 * Serializes DNS lookups per owner (such as a namespace), so that each owner occupies at most one resolver thread. Node
 * resolves names on only two threads, and a lookup cannot be canceled. A user who chooses a host name also controls its
 * DNS server, and could otherwise block both threads for many seconds.
 */
import type { LookupAddress } from 'node:dns';
import { isIP } from 'node:net';
import { OperatingError } from '../errors.ts';

type Addresses = Promise<readonly LookupAddress[]>;

/** The maximum number of distinct host names that one owner may have queued. */
const waitingMax = 100;

/**
 * Wraps `lookup` so that each owner's host names are resolved one at a time. Concurrent requests by an owner for the
 * same name share one lookup, and IP addresses bypass the queue. The returned function rejects with `LOOKUPS_BUSY` if
 * the owner has too many names queued.
 */
export function createLookupQueue(lookup: (host: string) => Addresses): (host: string, owner: string) => Addresses {
  const queues = new Map<string, Map<string, Addresses>>();
  return async (host, owner) => {
    if (isIP(host) !== 0) return lookup(host);
    const queue = queues.get(owner) ?? new Map<string, Addresses>();
    const shared = queue.get(host);
    if (shared) return shared;
    if (queue.size >= waitingMax)
      throw new OperatingError(
        'LOOKUPS_BUSY',
        `${host} was not resolved: ${waitingMax} other lookups are already waiting for slow DNS servers`,
      );
    const result = Promise.allSettled([[...queue.values()].at(-1) ?? Promise.resolve()])
      .then(() => lookup(host))
      .finally(() => {
        queue.delete(host);
        if (queue.size === 0) queues.delete(owner);
      });
    queues.set(owner, queue.set(host, result));
    return result;
  };
}
