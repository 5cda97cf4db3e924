/** Shows the resource usage of pods compared with their requests, as charts and as table columns. */
import type { Pod, ResourceList } from '@flotilla/api';
import type { VNode } from 'preact';
import { parseAmount, amountText, sumPodRequests, resourceNames, resourceTitles } from '../objects/amounts.ts';
import { isPodRunning } from '../objects/health.ts';
import { occupiesNode } from '../objects/holdings.ts';
import { useUsage, usedBy } from '../server/use-usage.ts';
import { Chart } from './chart.tsx';
import type { Column } from './list.tsx';
import { Meter, Problems } from './marks.tsx';

const minTops = { cpu: 0.005, memory: 2 ** 20 } as const;

interface Props {
  readonly pods: readonly Pod[];
  /** The namespace of the pods, or undefined if they are in several namespaces. */
  readonly namespace: string | undefined;
  readonly allocatable?: ResourceList | undefined;
}

/**
 * Shows CPU and memory charts for the pods. Until there are metrics, it shows a one-line notice instead, or nothing if
 * none of the pods is running.
 */
export function Usage({ pods: all, namespace, allocatable }: Props): VNode | null {
  const reading = useUsage(namespace);
  const pods = all.filter(occupiesNode);
  const isMeasured = reading.value?.some((sample) => usedBy(pods, 'memory', sample) !== undefined) === true;
  if (!isMeasured && !pods.some(isPodRunning)) return null;
  const charts = resourceNames.map((resource) => {
    const format = (amount: number): string => amountText(amount, resource);
    const points = (reading.value ?? []).map((sample) => ({
      atMs: sample.atMs,
      value: usedBy(pods, resource, sample),
    }));
    const used = points.at(-1)?.value;
    const level = sumPodRequests(pods, resource) || undefined;
    return (
      <Chart points={points} level={level} minTop={minTops[resource]} isBinary={resource === 'memory'} format={format}>
        <h2>{resourceTitles[resource]}</h2>
        <span class="used">{used === undefined ? 'not measured' : `${format(used)} used`}</span>
        <span class="requested">{level ? `${format(level)} requested` : 'no requests'}</span>
        {allocatable && (
          <span>
            of {format(parseAmount(allocatable[resource]))}
            {resource === 'cpu' && ' cores'}
          </span>
        )}
      </Chart>
    );
  });
  return (
    <section aria-label="Usage">
      <Problems readings={[reading]} />
      {!reading.problem && isMeasured && <div class="halves">{charts}</div>}
      {!reading.problem && !isMeasured && <p class="quiet">CPU and memory have not been measured yet.</p>}
    </section>
  );
}

export function useUsageColumns<T>(
  namespace: string | undefined,
  podsOf: (row: T) => readonly Pod[],
): readonly Column<T>[] {
  const { value, problem } = useUsage(namespace);
  if (problem) return [];
  return resourceNames.map((resource) => ({
    title: `${resourceTitles[resource]} / request`,
    isDetail: true,
    sortKey: (row) => -(usedBy(podsOf(row), resource, value?.at(-1)) ?? 0),
    cell(row) {
      const pods = podsOf(row).filter(occupiesNode);
      const used = usedBy(pods, resource, value?.at(-1));
      return used !== undefined && <Meter part={used} whole={sumPodRequests(pods, resource)} resource={resource} />;
    },
  }));
}
