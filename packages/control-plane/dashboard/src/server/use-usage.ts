/**
 * Collects the recent CPU and memory usage of pods. `metrics.k8s.io` keeps no history, so the dashboard builds one from
 * the moment it is opened.
 */
import type { KubeList, Pod, PodMetrics } from '@flotilla/api';
import { type ResourceName, parseAmount, sum } from '../objects/amounts.ts';
import { objectKeyOf } from '../objects/kinds.ts';
import { useRoute } from '../objects/route.ts';
import { getJson } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

export interface UsageSample {
  readonly atMs: number;
  readonly pods: ReadonlyMap<string, Readonly<Record<ResourceName, number>>>;
}

const historyMs = 15 * 60_000;

const sampler: Reader<readonly UsageSample[]> = {
  pauseMs: 5_000,
  async read(path, { show, signal, previous = [] }) {
    const { items } = await getJson<KubeList<PodMetrics>>(path, signal);
    const total = ({ containers }: PodMetrics, resource: ResourceName): number =>
      sum(containers.map(({ usage }) => parseAmount(usage?.[resource])));
    const pods = new Map(
      items.map((pod) => [objectKeyOf(pod), { cpu: total(pod, 'cpu'), memory: total(pod, 'memory') }]),
    );
    const atMs = Date.now();
    show([...previous.filter((sample) => sample.atMs > atMs - historyMs), { atMs, pods }]);
  },
};

/**
 * A hook that returns the collected usage samples, oldest first. While "All namespaces" is selected, every page shares
 * the cluster-wide history that the root component collects.
 */
export function useUsage(namespace: string | undefined): Reading<readonly UsageSample[]> {
  const scope = useRoute().namespace && namespace ? `namespaces/${encodeURIComponent(namespace)}/` : '';
  return useRepeated(`/apis/metrics.k8s.io/v1beta1/${scope}pods`, sampler);
}

/** Returns the pods' total usage of a resource in one sample, or undefined if the sample contains none of the pods. */
export function usedBy(
  pods: readonly Pod[],
  resource: ResourceName,
  sample: UsageSample | undefined,
): number | undefined {
  const amounts = pods.flatMap((pod) => sample?.pods.get(objectKeyOf(pod))?.[resource] ?? []);
  return amounts.length > 0 ? sum(amounts) : undefined;
}
