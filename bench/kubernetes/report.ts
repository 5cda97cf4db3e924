/** Formats the results of a `make bench NAME=kubernetes` benchmark, and saves them in `bench/results/kubernetes.json`. */
import type { Machine } from '../report.ts';
import { openResultsFile } from '../results-file.ts';
import { pairwiseRatios, summarizeSamples } from '../statistics.ts';
import type { Quantity, Row, Sample } from './row.ts';
import type { ProcessUsage } from './usage.ts';

export interface Result {
  readonly machine: Machine;
  /**
   * The samples of each compared system, keyed by its name, in the order of the runs. Goals are checked against the
   * first system.
   */
  readonly samples: Readonly<Record<string, readonly Sample[]>>;
}

export const resultsFile = openResultsFile<Result>('kubernetes.json');

const valuesOf = (samples: readonly Sample[] | undefined, key: string): readonly number[] =>
  (samples ?? []).map(({ figures }) => figures[key] ?? NaN);

/**
 * Returns the median of the figure `key` over the samples. Samples without that figure are ignored. Returns NaN if no
 * sample has it.
 */
export const medianOfFigure = (samples: readonly Sample[] | undefined, key: string): number =>
  summarizeSamples(valuesOf(samples, key).filter(Number.isFinite)).median;

function figure(value: number): string {
  if (!Number.isFinite(value)) return '–';
  return value >= 100 || Number.isInteger(value) ? value.toFixed(0) : value.toPrecision(3);
}

function cellsOf(
  key: string,
  { title, goal }: Quantity,
  { samples, peer }: Result & Pick<Row, 'peer'>,
): readonly string[] {
  const ours = Object.entries(samples).flatMap(([side, turns]) => (side === peer ? [] : [turns]));
  const theirs = valuesOf(peer === undefined ? [] : samples[peer], key);
  const ratios = ours.map((turns) =>
    summarizeSamples(pairwiseRatios(valuesOf(turns, key), theirs).filter(Number.isFinite)),
  );
  const judged = goal?.of === 'ratio' ? (ratios[0]?.median ?? NaN) : medianOfFigure(ours[0], key);
  const isMet = goal && (goal.is === 'at least' ? judged >= goal.bound : judged <= goal.bound);
  return [
    title,
    ...Object.values(samples).map((turns) => figure(medianOfFigure(turns, key))),
    ...(peer === undefined ? [] : ratios).map(({ median, min, max }) =>
      min < max ? `${figure(median)} (${figure(min)} to ${figure(max)})` : figure(median),
    ),
    goal ? `${goal.of === 'ratio' ? 'ratio ' : ''}${goal.is} ${goal.bound}: ${isMet ? 'PASS' : 'short'}` : '',
  ];
}

function usageText(processes: readonly ProcessUsage[]): string {
  const formatProcessUsage = ({ name, cpuSeconds, pssMiB, isLoad }: ProcessUsage): string => {
    const text = `${name} ${cpuSeconds.toFixed(1)} s, ${pssMiB.toFixed(0)} MiB`;
    return isLoad ? `(${text})` : text;
  };
  return processes.map(formatProcessUsage).join('; ');
}

/**
 * Formats a benchmark's results as a Markdown table of medians. Below the table it lists, for each compared system, the
 * problems that occurred and the CPU time and PSS of each process in the last run.
 */
export function formatRowReport(name: string, { quantities, peer }: Row, result: Result): string {
  const sides = Object.keys(result.samples);
  const ratios = peer === undefined ? [] : sides.slice(0, -1).map((side) => `${side} ÷ ${peer}`);
  const head = [name, ...sides, ...ratios, `goal, ${sides[0]}`];
  const body = Object.entries(quantities).map(([key, quantity]) => cellsOf(key, quantity, { ...result, peer }));
  const table = [head, head.map(() => '---'), ...body].map((cells) => `| ${cells.join(' | ')} |`);
  const notes = Object.entries(result.samples).flatMap(([side, turns]) => [
    ...Object.entries(turns.at(-1)?.usage ?? {}).map(([phase, usage]) => `- ${side}, ${phase}: ${usageText(usage)}`),
    ...turns.flatMap(({ problems }) => problems.map((problem) => `- ${side}: **${problem}**`)),
  ]);
  return [...table, '', ...notes, '', ''].join('\n');
}
