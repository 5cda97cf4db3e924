/**
 * Node resolves names on only two threads, and a lookup can't be cancelled. Whoever chooses a name also chooses its DNS server, and
 * can keep a thread waiting for many seconds. A queue lets each owner of names occupy one thread at most.
 */
import type { LookupAddress } from 'node:dns';
import { isIP } from 'node:net';
import { OperatingError } from '../errors.ts';

type Addresses = Promise<readonly LookupAddress[]>;

/** The most different names of one owner that may wait. */
const waitingMax = 100;

/**
 * Returns a function that resolves the names of each owner one after another. Callers that ask for the same name share a lookup, and
 * an IP address does not wait. The function rejects with `LOOKUPS_BUSY` if too many of the owner's names are waiting.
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
        `${host} was not resolved: ${waitingMax} names wait for slow DNS servers`,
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
