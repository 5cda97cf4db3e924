/**
 * Formats the store benchmark results as tables that show whether each row meets its target, and writes all samples as
 * JSON.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Machine } from '../report.ts';
import { roundNumber } from '../results-file.ts';
import { type Summary, pairwiseRatios, summarizeSamples } from '../statistics.ts';
import type { SideName, StoreRow } from './row.ts';
import { type Target, meets, rowsOnNode20, findTarget, targetOnNode20 } from './targets.ts';
import { shortNumber } from './rounds.ts';
import type { Usage } from './usage.ts';

export interface ReportedRow extends StoreRow {
  readonly benchmark: string;
  readonly flotilla: Summary;
  readonly etcd: Summary;
  /** The summary of the per-round ratios of Flotilla's result to etcd's. */
  readonly ratio: Summary;
  readonly target?: Target;
  /** True if the row meets its target. Absent if the row has no target. */
  readonly met?: boolean;
}

/** The results of running the store benchmarks once, with one Node.js version. */
export interface Pass {
  readonly machine: Machine;
  readonly rows: readonly ReportedRow[];
}

/**
 * Summarizes a row's samples and checks them against the row's target.
 * @param nodeMajor the major Node.js version that ran the members. The main targets apply from version 24; on older
 *   versions, only some rows have a target.
 */
export function reportedRow(benchmark: string, row: StoreRow, nodeMajor: number): ReportedRow {
  const flotilla = summarizeSamples(row.samples.flotilla);
  const ratio = summarizeSamples(pairwiseRatios(row.samples.flotilla, row.samples.etcd));
  const target = nodeMajor < 24 ? targetOnOldNode(row.name) : findTarget(row.name);
  const verdict = target && {
    target,
    met: keptUp(row) && meets(target, target.of === 'ratio' ? ratio.median : flotilla.median),
  };
  return { ...row, benchmark, flotilla, etcd: summarizeSamples(row.samples.etcd), ratio, ...verdict };
}

/**
 * Returns false if the row has a fixed request rate that Flotilla did not sustain in a majority of the rounds.
 * Latencies measured below the offered rate must not count as meeting a target.
 */
function keptUp({ offered, samples }: StoreRow): boolean {
  return !offered || offered.keptRounds.flotilla * 2 > samples.flotilla.length;
}

function targetOnOldNode(row: string): Target | undefined {
  return rowsOnNode20.has(row) ? { of: 'ratio', atLeast: targetOnNode20 } : undefined;
}

/**
 * Returns one Markdown table with the results of all passes (one benchmark run per Node.js version). Rows with the same
 * name are adjacent.
 */
export function storeTable(passes: readonly Pass[]): string {
  const head = ['row', 'Node', 'Flotilla', 'etcd', 'unit', 'ratio (min to max)', 'target', ''];
  const names = [...new Set(passes.flatMap(({ rows }) => rows.map(({ name }) => name)))];
  const lines = names.flatMap((name) =>
    passes.flatMap(({ machine, rows }) =>
      rows
        .filter((row) => row.name === name)
        .map((row) => [name, parseNodeMajorVersion(machine.node), ...cellsOf(row)]),
    ),
  );
  return markdown([head, ...lines], new Set([2, 3]));
}

/**
 * Returns a Markdown table that compares passes (one benchmark run per Node.js version), with one line per metric. It
 * shows the full results of the first pass, which is the one checked against the targets. For the other passes it shows
 * only the ratios to etcd.
 */
export function comparedTable([judged, ...others]: readonly [Pass, ...Pass[]]): string {
  const nodes = others.map(({ machine }) => `ratio on Node ${parseNodeMajorVersion(machine.node)}`);
  const head = ['row', 'Flotilla', 'etcd', 'unit', 'ratio (min to max)', 'target', '', ...nodes];
  const ratioIn = ({ rows }: Pass, name: string): string =>
    rows.find((row) => row.name === name)?.ratio.median.toFixed(2) ?? '';
  const lines = judged.rows.map((row) => [row.name, ...cellsOf(row), ...others.map((pass) => ratioIn(pass, row.name))]);
  return markdown([head, ...lines], new Set([1, 2]));
}

export function parseNodeMajorVersion(version: string): string {
  return /^v?(\d+)/.exec(version)?.[1] ?? version;
}

function cellsOf(row: ReportedRow): readonly string[] {
  const { flotilla, etcd, unit, ratio, target, met, note } = row;
  const ratioText = `${ratio.median.toFixed(2)} (${ratio.min.toFixed(2)} to ${ratio.max.toFixed(2)})`;
  const verdict = met === undefined ? '' : met ? 'PASS' : 'short';
  const remarks = [verdict, offeredText(row), note ?? ''].filter((text) => text !== '').join('; ');
  return [shortNumber(flotilla.median), shortNumber(etcd.median), unit, ratioText, formatTarget(target, unit), remarks];
}

function offeredText({ offered, samples }: ReportedRow): string {
  if (!offered) return '';
  const missed = (['flotilla', 'etcd'] as const).flatMap((side) => {
    const [kept, rounds] = [offered.keptRounds[side], samples[side].length];
    return kept < rounds ? [`${side} kept up in ${kept} of ${rounds} rounds`] : [];
  });
  return [`at ${shortNumber(offered.perSecond)}/s`, ...missed].join(', ');
}

function formatTarget(target: Target | undefined, unit: string): string {
  if (!target) return '';
  const bound = target.atLeast === undefined ? `at most ${target.atMost}` : `at least ${target.atLeast}`;
  return target.of === 'ratio' ? bound : `${bound} ${unit}`;
}

/**
 * Returns a Markdown table of each row's resource use. CPU time and written data are totals over all members; peak
 * memory and disk syncs are the leader's only.
 */
export function costTable({ rows }: Pass): string {
  const head = ['row', 'side', 'CPU s', 'of the generator', "leader's peak RSS MiB", 'written MiB', "leader's syncs/s"];
  const lines = rows.flatMap((row) =>
    (['flotilla', 'etcd'] as const).flatMap((side) => {
      const costs = row.usage && costsOf(row.usage[side]);
      return costs ? [[row.name, side, costs[0] ?? '', generatorOf(row, side), ...costs.slice(1)]] : [];
    }),
  );
  return markdown([head, ...lines], new Set([2, 3, 4, 5, 6]));
}

function generatorOf({ generatorCpuSeconds }: StoreRow, side: SideName): string {
  return generatorCpuSeconds ? summarizeSamples(generatorCpuSeconds[side]).median.toFixed(2) : '';
}

/**
 * Returns the table cells for CPU time, peak memory, written data and disk syncs, each as the median over the rounds.
 */
function costsOf(rounds: readonly (readonly Usage[])[]): readonly string[] {
  const median = (of: (members: readonly Usage[]) => number): number => summarizeSamples(rounds.map(of)).median;
  const sum = (of: (member: Usage) => number) => (members: readonly Usage[]) =>
    members.reduce((total, member) => total + of(member), 0);
  const leader = (of: (member: Usage) => number) => (members: readonly Usage[]) => (members[0] ? of(members[0]) : NaN);
  return [
    median(sum(({ cpuSeconds }) => cpuSeconds)).toFixed(2),
    median(leader(({ peakRssMiB }) => peakRssMiB)).toFixed(0),
    median(sum(({ writtenMiB }) => writtenMiB)).toFixed(1),
    median(leader(({ syncsPerSecond }) => syncsPerSecond)).toFixed(0),
  ];
}

export function markdown(lines: readonly (readonly string[])[], rightAligned: ReadonlySet<number>): string {
  const [head = []] = lines;
  const widths = head.map((_, column) => Math.max(3, ...lines.map((line) => line[column]?.length ?? 0)));
  const rule = widths.map((width, column) =>
    rightAligned.has(column) ? `${'-'.repeat(width - 1)}:` : '-'.repeat(width),
  );
  const text = (line: readonly string[]): string =>
    `| ${widths.map((width, i) => (rightAligned.has(i) ? (line[i] ?? '').padStart(width) : (line[i] ?? '').padEnd(width))).join(' | ')} |`;
  return [text(head), text(rule), ...lines.slice(1).map(text)].join('\n');
}

export function writePass(file: string, pass: Pass): void {
  mkdirSync(dirname(file), { recursive: true });
  const rows = pass.rows.map((row) => ({ ...row, usage: undefined, generatorCpuSeconds: undefined }));
  writeFileSync(file, `${JSON.stringify({ ...pass, rows }, roundNumber, 1)}\n`);
}
