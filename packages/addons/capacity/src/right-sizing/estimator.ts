/**
 * Estimates a container's resource needs from a few running statistics, which are small enough to store in the
 * autoscaler's status.
 *
 * Too little memory gets a container killed, so the memory estimate follows the peak of the last week. Too little CPU
 * only slows it down, so the CPU estimate follows the mean and standard deviation. The constants were tuned on half of
 * the jobs in Google's cluster trace; see `bench/capacity/`.
 */
import { type Peak, nextPeak } from '../peak.ts';
import { type PerResource, hourMs, mebibyte, perResource } from '../resources.ts';

export interface UsageHistory {
  /** The total time covered by usage samples. Long gaps between samples are not counted. */
  readonly observedMs: number;
  readonly sampledAtMs: number;
  readonly cpuMean: number;
  readonly cpuVariance: number;
  readonly memoryMean: number;
  readonly memoryPeak: Peak;
  /** A decaying peak of the memory that the container is assumed to need because of past OOM kills. */
  readonly oomPeak?: Peak | undefined;
}

export interface Estimate {
  readonly target: number;
  /**
   * The low end of the acceptable range. A running pod is not resized while its request is between `lowerBound` and
   * `upperBound`.
   */
  readonly lowerBound: number;
  readonly upperBound: number;
}

const peakPace = { waitMs: 7 * 24 * hourMs, halfLifeMs: 24 * hourMs };
const meanHalfLifeMs: PerResource = { cpu: 24 * hourMs, memory: hourMs / 4 };
const sampleMaxMs = 5 * 60_000;
const floor: PerResource = { cpu: 25, memory: 64 * mebibyte };
const bounds: PerResource<readonly [number, number]> = { cpu: [0.95, 1.1], memory: [0.98, 1.02] };

export function withSample(history: UsageHistory | undefined, usage: PerResource, atMs: number): UsageHistory {
  const elapsedMs = history ? Math.min(Math.max(1, atMs - history.sampledAtMs), sampleMaxMs) : 1;
  const observedMs = (history?.observedMs ?? 0) + elapsedMs;
  // The weight of the new sample. While the history is short, this gives a plain average; later it gives an
  // exponentially weighted moving average.
  const weight = perResource((name) => Math.max(elapsedMs / observedMs, 1 - 2 ** (-elapsedMs / meanHalfLifeMs[name])));
  const { cpuMean = 0, cpuVariance = 0, memoryMean = 0 } = history ?? {};
  const deviation = usage.cpu - cpuMean;
  return {
    observedMs,
    sampledAtMs: atMs,
    cpuMean: cpuMean + weight.cpu * deviation,
    cpuVariance: (1 - weight.cpu) * (cpuVariance + weight.cpu * deviation ** 2),
    memoryMean: memoryMean + weight.memory * (usage.memory - memoryMean),
    memoryPeak: nextPeak(history?.memoryPeak, { usage: usage.memory, atMs }, peakPace),
    oomPeak: history?.oomPeak && nextPeak(history.oomPeak, { usage: 0, atMs }, peakPace),
  };
}

/**
 * Returns the history updated with an OOM kill. As in the upstream Vertical Pod Autoscaler, the container is assumed to
 * need 20 % more memory than its request or its peak usage, whichever is higher, and at least 100 MiB more. Raising the
 * request also raises the limit proportionally.
 */
export function withOomKill(history: UsageHistory | undefined, requestBytes: number, atMs: number): UsageHistory {
  const known = history ?? withSample(undefined, { cpu: 0, memory: 0 }, atMs);
  const bytes = Math.max(requestBytes, known.memoryPeak.value);
  const usage = Math.max(bytes * 1.2, bytes + 100 * mebibyte);
  return { ...known, oomPeak: nextPeak(known.oomPeak, { usage, atMs }, peakPace) };
}

export function hasLowConfidence({ observedMs }: UsageHistory): boolean {
  return observedMs < 24 * hourMs;
}

export function estimateResourceNeeds(history: UsageHistory): PerResource<Estimate> {
  const { observedMs, cpuMean, cpuVariance, memoryMean, memoryPeak, oomPeak } = history;
  const least = { ...floor, memory: Math.max(floor.memory, oomPeak?.value ?? 0) };
  const needed = {
    cpu: cpuMean * 1.1 + 2 * Math.sqrt(cpuVariance),
    memory: Math.max(memoryPeak.value * 1.04, memoryMean * 1.1),
  };
  // A short history may have missed the peak usage. So the target starts at twice the estimated need, and the upper
  // bound starts very high: a running pod is shrunk only if its request exceeds 37 times the target after one hour of
  // history, or twice the target after six hours.
  const caution = 1 + 2 ** (-observedMs / (4 * hourMs));
  const uncertainty = Math.min(1000, ((6 * hourMs) / observedMs) ** 2);
  return perResource((name) => {
    const target = Math.max(least[name], needed[name] * caution);
    const [lower, upper] = bounds[name];
    return {
      target,
      lowerBound: Math.max(least[name], needed[name]) * lower,
      upperBound: target * (upper + uncertainty),
    };
  });
}
