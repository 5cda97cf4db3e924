/**
 * Simulates and scores resource recommenders on the usage trace. Each recommendation uses only earlier samples. The
 * first two days are a learning period and are not scored.
 */
import {
  type PerResource,
  type ResourceName,
  type UsageHistory,
  estimateResourceNeeds,
  withSample,
} from '@flotilla/capacity';
import { type Job, sampleMs, samplesPerDay, sum } from './trace.ts';

/**
 * A function that returns, for each usage sample of a job, the amount of the resource recommended right after that
 * sample.
 */
export type Recommender = (job: Job, resource: ResourceName) => readonly number[];

function estimatesOf(job: Job, resource: ResourceName) {
  let history: UsageHistory | undefined;
  return job.map((usage, i) => estimateResourceNeeds((history = withSample(history, usage, i * sampleMs)))[resource]);
}

export const ourTarget: Recommender = (job, resource) => estimatesOf(job, resource).map(({ target }) => target);

/**
 * Returns the request that a pod actually has under Flotilla's recommender. The pod is resized to the target only when
 * its current request falls outside the recommended bounds.
 */
export const ourRequest: Recommender = (job, resource) => {
  let request = 0;
  return estimatesOf(job, resource).map(({ target, lowerBound, upperBound }) =>
    request < lowerBound || request > upperBound ? (request = target) : request,
  );
};

const firstBucket: PerResource = { cpu: 10, memory: 1e7 };

/**
 * Returns a model of the upstream Vertical Pod Autoscaler's recommender. Its target is the 90th percentile of usage,
 * weighted with a half-life of one day, plus 15 %. It uses every CPU sample but only one memory peak per day. With
 * `hasBuckets`, values are rounded up to the end of their histogram bucket, as upstream does; bucket sizes grow by 5 %.
 */
export function upstream({ hasBuckets }: { readonly hasBuckets: boolean }): Recommender {
  return (job, resource) => {
    const scale = firstBucket[resource] / 0.05;
    const bucketEnd = (value: number) =>
      scale * (1.05 ** (Math.floor(Math.log1p(value / scale) / Math.log(1.05)) + 1) - 1);
    const weights = new Map<number, number>();
    const add = (value: number, weight: number) => weights.set(value, (weights.get(value) ?? 0) + weight);
    let peak = 0;
    return job.map((usage, i) => {
      const value = hasBuckets ? bucketEnd(usage[resource]) : usage[resource];
      if (resource === 'cpu') add(value, 2 ** (i / samplesPerDay));
      else if (i % samplesPerDay === 0 || value > peak) {
        const weight = 2 ** Math.floor(i / samplesPerDay);
        if (i % samplesPerDay > 0) add(peak, -weight);
        add((peak = value), weight);
      }
      let left = 0.9 * sum([...weights.values()]);
      const [percentile = NaN] =
        [...weights].toSorted(([a], [b]) => a - b).find(([, weight]) => (left -= weight) <= 0) ?? [];
      return percentile * 1.15;
    });
  };
}

export function score(jobs: readonly Job[], recommender: Recommender, resource: ResourceName) {
  const days = jobs.flatMap((job) => {
    const chosen = recommender(job, resource);
    return Array.from({ length: job.length / samplesPerDay - 2 }, (_, day) => {
      const first = (day + 2) * samplesPerDay;
      const used = job.slice(first, first + samplesPerDay).map((usage) => usage[resource]);
      const had = chosen.slice(first - 1, first - 1 + samplesPerDay);
      const p95 = used.toSorted((a, b) => a - b)[Math.floor(0.95 * samplesPerDay)] ?? NaN;
      return {
        slack: 1 - p95 / (sum(had) / samplesPerDay),
        overruns: used.filter((value, i) => value > (had[i] ?? 0)).length,
        changes: had.filter((value, i) => value !== chosen[first - 2 + i]).length,
      };
    });
  });
  const mean = (key: keyof (typeof days)[number]): number => sum(days.map((day) => day[key])) / days.length;
  return {
    jobDays: days.length,
    slack: mean('slack'),
    overrunDays: days.filter(({ overruns }) => overruns > 0).length,
    overrunShare: mean('overruns') / samplesPerDay,
    changesPerDay: mean('changes'),
  };
}
