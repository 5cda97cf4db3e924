/** The usage of Borg jobs in May 2011: a line for each job and resource, with a sample every five minutes. */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { type PerResource, perResource } from '@flotilla/capacity';

export const sampleMs = 5 * 60_000;
export const samplesPerDay = 288;
/** The trace counts in hundredths of a percent of a machine. Its size matters only for the recommender's minimum. */
export const machine: PerResource = { cpu: 16_000, memory: 64 * 2 ** 30 };

export type Job = readonly PerResource[];

/** The jobs in the order of their ids. */
export function readTrace(file: string): readonly Job[] {
  const lines = gunzipSync(readFileSync(file))
    .toString()
    .trim()
    .split('\n')
    .map((line) => line.split(','));
  const ids = [...new Set(lines.map(([id]) => Number(id)))].toSorted((a, b) => a - b);
  return ids.map((id) => {
    const series = perResource(
      (name) => lines.find((line) => Number(line[0]) === id && line[1] === name)?.slice(2) ?? [],
    );
    return series.cpu.map((_, i) => perResource((name) => (Number(series[name][i]) / 10_000) * machine[name]));
  });
}

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
export const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;
