/**
 * Decides whether anything has grown in the second half of a run.
 *
 * Heaps, logs and caches rise and fall in a sawtooth, so single samples say little. The verdict therefore compares two
 * time windows, one at the start and one at the end of the run's second half, and uses the lower quartile of the
 * samples in each. In a run of two hours these windows are minutes 60 to 75 and 105 to 120. They are 45 minutes apart,
 * so their difference is scaled up to the full hour.
 */
import { type Series, describeSubject, formatValue } from './measurements.ts';
import { findBound } from './bounds.ts';

const maxGrowth = 0.05;
/**
 * Growth is measured between two time windows, at the start and at the end of a run's second half. Each window covers
 * this fraction of that half.
 */
const windowShare = 1 / 4;
/**
 * The minimum number of samples in each of the two time windows that are compared. In a short run the windows are
 * widened to this size, so that one outlier cannot decide the result.
 */
const minWindowSamples = 2;

export interface Judgement {
  readonly series: Series;
  /**
   * `bounded`: the measured quantity has grown by more than 5 %, but is below its limit in `bounds.ts`. `ended`: a
   * daemon has exited, which would hide its leaks.
   */
  readonly outcome: 'steady' | 'bounded' | 'grows' | 'ended';
  /** One line for the report. */
  readonly text: string;
}

export const isFailure = ({ outcome }: Judgement): boolean => outcome === 'grows' || outcome === 'ended';

/**
 * The number of samples that a run's second half needs, so that the two time windows that are compared do not overlap.
 */
export const minSamplesInSecondHalf = 2 * minWindowSamples;

/**
 * Decides for each series of measurements of one cluster whether it has grown. Short-lived processes are left out, and
 * appear only in their machine's process count.
 * @param minutes the time of the cluster's last sample
 */
export function judge(allSeries: readonly Series[], minutes: number): readonly Judgement[] {
  return allSeries.flatMap((series): readonly Judgement[] => {
    const lastSeen = series.points.at(-1)?.minute ?? 0;
    if (lastSeen < minutes) {
      const text = `${describeSubject(series)}: the process exited after minute ${lastSeen.toFixed(1)}`;
      return isDaemon(series) && series.quantity === 'resident memory' ? [{ series, outcome: 'ended', text }] : [];
    }
    const points = series.points.filter(({ minute }) => minute >= minutes / 2);
    return points.length < minSamplesInSecondHalf ? [] : [judgeGrowth(series, points, minutes)];
  });
}

/** A command that was seen in only one sample is not a daemon. */
function isDaemon({ process, points }: Series): boolean {
  return process !== undefined && /^(flotilla |log-process$)/.test(process.name) && points.length > 1;
}

function judgeGrowth(series: Series, points: Series['points'], minutes: number): Judgement {
  const size = Math.max(minWindowSamples, Math.round(points.length * windowShare));
  const [first, last] = [points.slice(0, size), points.slice(-size)];
  const [before, after] = [lowerQuartile(first), lowerQuartile(last)];
  const minutesApart = meanMinute(last) - meanMinute(first);
  const increase = ((after - before) * (minutes / 2)) / minutesApart;
  const format = (value: number): string => formatValue(series.quantity, value);
  const percent = before > 0 ? ` (${increase < 0 ? '' : '+'}${((100 * increase) / before).toFixed(1)} %)` : '';
  const text = `${describeSubject(series)}: ${format(before)} → ${format(after)}${percent}`;
  if (increase <= maxGrowth * before) return { series, outcome: 'steady', text };
  const bound = findBound(series, { level: before, minutes });
  if (bound === undefined) return { series, outcome: 'grows', text };
  return after <= bound
    ? { series, outcome: 'bounded', text: `${text}, within the bound of ${format(bound)}` }
    : { series, outcome: 'grows', text: `${text}, beyond the bound of ${format(bound)}` };
}

function lowerQuartile(points: Series['points']): number {
  const values = points.map(({ value }) => value).sort((a, b) => a - b);
  return values[Math.floor((values.length - 1) / 4)] ?? 0;
}

function meanMinute(points: Series['points']): number {
  return points.reduce((sum, { minute }) => sum + minute, 0) / points.length;
}
