/**
 * Draws `bench/results/cost.svg` from the saved load test results: the idle CPU and memory use of the control plane,
 * plotted against the number of nodes and of pods.
 */
import { writeFileSync } from 'node:fs';
import { resultsFile } from './report.ts';
import type { CurvePoint } from './row.ts';

const panel = { width: 440, height: 250, left: 56, right: 36, top: 36, bottom: 44 };

type Axis = Exclude<keyof CurvePoint, 'processes'>;
const titles = { nodes: 'nodes, without pods', cpuPercent: 'CPU at rest, % of a core', pssMiB: 'memory (PSS), MiB' };

/** Returns evenly spaced, round axis tick values from 0 to at least `max`. */
function ticksTo(max: number): readonly number[] {
  const power = 10 ** Math.floor(Math.log10(max / 5));
  const step = [1, 2, 5, 10].map((factor) => factor * power).find((one) => 5 * one >= max) ?? power;
  return Array.from({ length: Math.ceil(max / step) + 1 }, (_, i) => i * step);
}

function plot(points: readonly CurvePoint[], across: 'nodes' | 'pods', up: 'cpuPercent' | 'pssMiB'): string {
  const { width, height, left, right, top, bottom } = panel;
  const ticksOf = (axis: Axis): readonly number[] => ticksTo(Math.max(1, ...points.map((point) => point[axis])));
  const [xTicks, yTicks] = [ticksOf(across), ticksOf(up)];
  const x = (value: number): number => Math.round(left + (value / Math.max(...xTicks)) * (width - left - right));
  const y = (value: number): number =>
    Math.round(height - bottom - (value / Math.max(...yTicks)) * (height - top - bottom));
  const text = (at: readonly [number, number], anchor: string, words: number | string): string =>
    `<text x="${at[0]}" y="${at[1]}" text-anchor="${anchor}">${words.toLocaleString('en')}</text>`;
  const xTitle = across === 'nodes' ? titles.nodes : `pods, on ${points[0]?.nodes.toLocaleString('en')} nodes`;
  return [
    text([left, 20], 'start', titles[up]),
    text([width - right, height - 8], 'end', xTitle),
    ...yTicks.map((tick) => `<path d="M${left} ${y(tick)}H${width - right}" stroke="#ddd"/>`),
    ...yTicks.map((tick) => text([left - 8, y(tick) + 4], 'end', tick)),
    ...xTicks.map((tick) => text([x(tick), height - bottom + 18], 'middle', tick)),
    `<path d="M${points.map((one) => `${x(one[across])} ${y(one[up])}`).join('L')}" fill="none" stroke="#0969da"/>`,
    ...points.map((one) => `<circle cx="${x(one[across])}" cy="${y(one[up])}" r="3" fill="#0969da"/>`),
  ].join('\n');
}

const curve = Object.values(resultsFile.read()['load']?.samples ?? {})[0]?.[0]?.curve;
if (!curve) throw new Error('there are no saved load test results: run make bench NAME=kubernetes ROWS=load first');
const byNodes = curve.filter(({ pods }) => pods === 0);
const byPods = curve.slice(byNodes.length - 1);
const panels = (['cpuPercent', 'pssMiB'] as const).flatMap((up, row) =>
  [plot(byNodes, 'nodes', up), plot(byPods, 'pods', up)].map(
    (content, column) => `<g transform="translate(${column * panel.width} ${row * panel.height})">\n${content}\n</g>`,
  ),
);
const size = `width="${2 * panel.width}" height="${2 * panel.height}"`;
writeFileSync(
  new URL('../../results/cost.svg', import.meta.url),
  `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="12">
<rect ${size} fill="#fff"/>
${panels.join('\n')}
</svg>\n`,
);
