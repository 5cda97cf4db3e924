/**
 * Deletes the metric series of a custom resource after its definition was deleted. Otherwise the series of every
 * definition that ever existed would keep using memory. Each metric would also eventually reach its maximum number of
 * series, and new resources would no longer be measured.
 */
import type { Kind, LiveKinds } from '@flotilla/api';
import { type Clock, type TaskGroup, sleep } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';

/**
 * How long the metric series of a custom resource are kept after its definition is deleted. The delay lets the last
 * requests end and Prometheus scrape the final values.
 */
const retentionMs = 120_000;

export function expireMetricsOfRemovedResources(options: {
  readonly kinds: LiveKinds;
  readonly metrics: Metrics;
  readonly tasks: TaskGroup;
  readonly clock: Clock;
}): void {
  const { kinds, metrics, tasks, clock } = options;
  const labelsOf = ({ group, version, plural }: Kind) => ({ group, version, resource: plural });
  let previous = kinds.current;
  kinds.onReplace(() => {
    const removed = previous.kinds.filter((kind) => !kinds.current.byResource(labelsOf(kind))).map(labelsOf);
    previous = kinds.current;
    if (removed.length === 0) return;
    tasks.run('metrics expiry', async (signal) => {
      await sleep(clock, retentionMs, signal);
      // The definition may have been created again in the meantime.
      for (const labels of removed) if (!kinds.current.byResource(labels)) metrics.deleteSeries(labels);
    });
  });
}
