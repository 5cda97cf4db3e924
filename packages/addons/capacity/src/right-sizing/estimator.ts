/**
 * Estimates what a container needs from a few running figures, small enough to be kept in a status.
 *
 * Too little memory kills, so memory follows the peak of the last week. Too little CPU only slows down, so CPU follows the mean and
 * its deviation. The constants were tuned on half of the jobs of Google's trace: see `bench/capacity/`.
 */
import { type Peak, nextPeak } from '../peak.ts';
import { type PerResource, hourMs, mebibyte, perResource } from '../resources.ts';

export interface UsageHistory {
  /** The time that the samples cover, without gaps. */
  readonly observedMs: number;
  readonly sampledAtMs: number;
  readonly cpuMean: number;
  readonly cpuVariance: number;
  readonly memoryMean: number;
  readonly memoryPeak: Peak;
  /** The memory that OOM kills have called for. */
  readonly oomPeak?: Peak | undefined;
}

export interface Estimate {
  readonly target: number;
  /** A request within the bounds is left alone. */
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
  // A young history is a plain average, an old one decays.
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

/** As upstream, a kill calls for 20 % more than the request or the peak, and at least 100 MiB more. A limit grows with its request. */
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
  // A short history may have missed the peak. So the target starts twice as high, and a running pod is not shrunk unless it has 37
  // times the target after an hour, or twice the target after six.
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
