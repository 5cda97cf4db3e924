import { events } from '@flotilla/api';
import type { Cluster } from './cluster.ts';

/** The events with that reason, each as `Kind name: message`. */
export async function readEvents({ client }: Cluster, reason: string): Promise<readonly string[]> {
  const { items } = await client.resource(events).list();
  return items
    .filter((event) => event.reason === reason)
    .map(({ involvedObject: { kind, name }, message }) => `${kind} ${name}: ${message}`)
    .sort();
}
