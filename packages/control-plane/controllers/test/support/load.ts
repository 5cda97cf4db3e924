/** Clients whose server has the metrics APIs: a load that all running pods share evenly, and numbers of other kinds. */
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
  /** Thousandths of a processor, of all pods together. */
  cpuMillis: number;
  /** Path of a custom or external metric → its values, by pod where it is one of pods. */
  readonly numbers: Map<string, readonly { readonly of: string; readonly value: string }[]>;
  /** Pods of which nothing is known. */
  readonly silent: Set<string>;
}

export function noLoad(): Load {
  return { cpuMillis: 0, numbers: new Map(), silent: new Set() };
}

/** @param transport that of a client of the server. Default: the server's own */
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
