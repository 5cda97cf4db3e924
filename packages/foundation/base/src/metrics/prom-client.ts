/** prom-client, for the brain. A separate entry point, so that no other process loads the library. */
import type { Gauge, Registry } from 'prom-client';
import { processReaders } from './process-metrics.ts';

export { Counter, Gauge, Histogram, Registry } from 'prom-client';

/** etcd reports these under a second name. */
const aliases: Readonly<Record<string, string>> = { process_open_fds: 'os_fd_used', process_max_fds: 'os_fd_limit' };

/** prom-client's default collectors are not used: they can't be stopped, and one wakes the process 100 times a second. */
export function addProcessMetrics(registry: Registry): void {
  for (const { name: source, help, type, read } of processReaders()) {
    for (const name of [source, aliases[source] ?? []].flat()) {
      // The registry needs only a metric's name and `get`.
      registry.registerMetric({
        name,
        get: () => ({ name, help, type, values: [{ value: read(), labels: {} }] }),
      } as unknown as Gauge);
    }
  }
}
