/** A test helper that reads the Events which the controllers have recorded. */
import { events } from '@flotilla/api';
import type { Cluster } from './cluster.ts';

/** Returns the Events that have the given reason, sorted and formatted as `Kind name: message`. */
export async function readEvents({ client }: Cluster, reason: string): Promise<readonly string[]> {
  const { items } = await client.resource(events).list();
  return items
    .filter((event) => event.reason === reason)
    .map(({ involvedObject: { kind, name }, message }) => `${kind} ${name}: ${message}`)
    .sort();
}
