/**
 * Reads Google's trace of the resource usage of Borg jobs in May 2011. The file has one line per job and resource, with
 * a sample every five minutes.
 */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { type PerResource, perResource } from '@flotilla/capacity';

export const sampleMs = 5 * 60_000;
export const samplesPerDay = 288;
/**
 * The assumed capacity of one machine, in millicores and bytes. The trace gives usage in hundredths of a percent of a
 * machine. The chosen capacity only affects when the recommender's minimum applies.
 */
export const machine: PerResource = { cpu: 16_000, memory: 64 * 2 ** 30 };

export type Job = readonly PerResource[];

/** Reads a gzipped trace file and returns its jobs, sorted by ID. */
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
