/**
 * Defines the proxy's metrics, which have the same names as kube-proxy's. A single sync covers all IP families, so it
 * is recorded once for each family.
 */
import type { EndpointSlice } from '@flotilla/api';
import { type Clock, ipFamilyOf } from '@flotilla/base';
import { type Metrics, exponentialBuckets } from '@flotilla/base/metrics';

export interface ProxyMetrics {
  sliceChanged(old: EndpointSlice | undefined, slice: EndpointSlice): void;
  /** Marks the start of a dataplane sync. Returns a function that the caller must call once the sync has succeeded. */
  beginSync(): () => void;
}

const triggerTimeAnnotation = 'endpoints.kubernetes.io/last-change-trigger-time';

const steps = (first: number, last: number, step: number): readonly number[] =>
  Array.from({ length: (last - first) / step + 1 }, (_, i) => first + i * step);

/**
 * Registers the proxy's metrics, and returns the functions that record them.
 * @param nodeAddresses the node's addresses, which determine the values of the `ip_family` label
 */
export function proxyMetrics(metrics: Metrics, nodeAddresses: readonly string[], clock: Clock): ProxyMetrics {
  const labels = ['ip_family'] as const;
  const syncs = metrics.histogram({
    name: 'kubeproxy_sync_proxy_rules_duration_seconds',
    help: 'Duration of a sync of the dataplane in seconds.',
    labels,
    buckets: exponentialBuckets({ start: 0.001, factor: 2, count: 15 }),
  });
  const lastSync = metrics.gauge({
    name: 'kubeproxy_sync_proxy_rules_last_timestamp_seconds',
    help: 'Time of the last successful sync.',
    labels,
  });
  const programming = metrics.histogram({
    name: 'kubeproxy_network_programming_duration_seconds',
    help: 'Time from the change of a pod or Service to its effect in the dataplane, in seconds.',
    labels,
    buckets: [0, 0.25, 0.5, ...steps(1, 59, 1), ...steps(60, 115, 5), ...steps(120, 300, 30)],
  });
  const families = new Set(nodeAddresses.flatMap((address) => ipFamilyOf(address) ?? []));
  const startedMs = clock.wallMs();
  /** The EndpointSlice changes that no sync has started to apply yet. */
  let pending: { readonly family: string; readonly triggeredMs: number }[] = [];
  return {
    sliceChanged(old, { metadata, addressType: family }) {
      const time = metadata.annotations?.[triggerTimeAnnotation];
      if (time === undefined || time === old?.metadata.annotations?.[triggerTimeAnnotation]) return;
      const triggeredMs = Date.parse(time);
      if (triggeredMs >= startedMs) pending.push({ family, triggeredMs });
    },
    beginSync() {
      const [changes, beganMs] = [pending, clock.monotonicMs()];
      pending = [];
      return () => {
        const nowMs = clock.wallMs();
        for (const { family, triggeredMs } of changes) programming.with(family).observe((nowMs - triggeredMs) / 1000);
        for (const family of families) {
          syncs.with(family).observe((clock.monotonicMs() - beganMs) / 1000);
          lastSync.with(family).value = nowMs / 1000;
        }
      };
    },
  };
}
