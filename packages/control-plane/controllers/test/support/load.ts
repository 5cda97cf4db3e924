/**
 * Creates test clients with fake metrics APIs. They report a CPU load that all running pods share evenly, and custom
 * and external metrics that the test sets.
 */
import {
  type PodMetrics,
  canonicalQuantity,
  isTerminating,
  matchesLabels,
  parseLabelSelector,
  pods,
} from '@flotilla/api';
import { type ApiClient, type MemoryServer, type ResourceRef, type Transport, clientOver } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

export interface Load {
  /** The total CPU usage of all pods, in millicores. */
  cpuMillis: number;
  /** The values of custom and external metrics, by request path. For a per-pod metric, `of` is the name of the pod. */
  readonly numbers: Map<string, readonly { readonly of: string; readonly value: string }[]>;
  /** The names of the pods for which the resource metrics API returns no sample. */
  readonly silent: Set<string>;
}

export function noLoad(): Load {
  return { cpuMillis: 0, numbers: new Map(), silent: new Set() };
}

/**
 * Returns a client whose requests to the metrics APIs are answered from `load`.
 * @param transport the transport for all other requests. Default: a new transport to `server`
 */
export function clientUnderLoad(
  server: MemoryServer,
  load: Load,
  { clock, transport = server.client().transport }: { readonly clock: Clock; readonly transport?: Transport },
): ApiClient {
  const reader = server.client();
  const usage = async ({ namespace }: ResourceRef, labelSelector: string): Promise<PodMetrics[]> => {
    const labels = parseLabelSelector(labelSelector);
    const { items } = await reader.resource(pods).list({ namespace });
    const running = items.filter(
      (pod) => pod.status?.phase === 'Running' && !isTerminating(pod) && matchesLabels(labels, pod.metadata.labels),
    );
    const cpu = canonicalQuantity(`${Math.ceil(load.cpuMillis / Math.max(1, running.length))}m`);
    const timestamp = new Date(clock.wallMs()).toISOString();
    return running
      .filter(({ metadata }) => !load.silent.has(metadata.name))
      .map(({ metadata: { name }, spec }) => ({
        apiVersion: 'metrics.k8s.io/v1beta1',
        kind: 'PodMetrics',
        metadata: { name, namespace },
        timestamp,
        window: '10s',
        containers: spec.containers.map((container) => ({ name: container.name, usage: { cpu } })),
      }));
  };
  const measured: Transport = {
    ...transport,
    async list(ref, options) {
      if (ref.group !== 'metrics.k8s.io') return await transport.list(ref, options);
      return { resourceVersion: '', continue: '', items: await usage(ref, options.labelSelector ?? '') };
    },
    async get(ref, options) {
      if (!ref.group.endsWith('.metrics.k8s.io')) return await transport.get(ref, options);
      const path = [ref.resource, ref.name, ref.subresource].filter((part) => part !== undefined).join('/');
      const timestamp = new Date(clock.wallMs()).toISOString();
      const values = load.numbers.get(path) ?? [];
      return {
        metadata: {},
        items: values.map(({ of, value }) => ({ describedObject: { name: of }, timestamp, value })),
      };
    },
  };
  return clientOver(measured, { fieldManager: 'test', fence: undefined });
}
