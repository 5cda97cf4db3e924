/** Draws the SVG picture of `--report`: a lane for each replica, and below them a latency chart for each probe. */
import type { LatencySample, Recording } from './recording.ts';
import type { ChaosReport, TimedEvent } from './report.ts';

type Recorded = Pick<Recording, 'leaders' | 'latencies'>;

interface Span {
  readonly process: string;
  readonly kind: keyof typeof colors;
  readonly fromMs: number;
  readonly toMs: number;
}

/** These colors remain distinct for color-blind readers. */
const colors = { leader: '#0072b2', killed: '#d55e00', paused: '#e6b800', partitioned: '#cc79a7' };
const [width, left, right, top] = [920, 150, 896, 92];
const [laneHeight, chartHeight, chartGap] = [21, 64, 22];

/** Returns the faults, and the terms of the leaders. A term ends with a fault of its leader, or with the next term. */
export function findSpans(timeline: readonly TimedEvent[], leaders: Recorded['leaders'], endMs: number): Span[] {
  const faults = timeline.flatMap((event, i) => {
    if (!('pid' in event)) return [];
    const end = timeline.slice(i + 1, i + 3).find(({ type }) => type !== 'took-over');
    return { process: event.process, kind: event.type, fromMs: event.atMs, toMs: end?.atMs ?? endMs };
  });
  const terms = leaders.map(({ name, target, atMs }, i) => {
    const next = leaders.slice(i + 1).find((later) => later.target === target);
    const fault = faults.find(({ process, fromMs }) => process === name && fromMs >= atMs);
    const toMs = Math.min(next?.atMs ?? endMs, fault?.fromMs ?? endMs);
    return { process: name, kind: 'leader', fromMs: atMs, toMs } as const;
  });
  return [...faults, ...terms];
}

/** @param replicas the names of the processes that get a lane */
export function drawTimeline(
  report: ChaosReport,
  { leaders, latencies }: Recorded,
  replicas: readonly string[],
): string {
  const samples = Object.values(latencies).flat();
  const endMs = Math.max(1000, report.timeline.at(-1)?.atMs ?? 0, ...samples.map(({ atMs, tookMs }) => atMs + tookMs));
  const toX = (atMs: number): number => left + (Math.min(atMs, endMs) / endMs) * (right - left);
  const laneY = (name: string): number => top + replicas.indexOf(name) * laneHeight;
  const chartY = (index: number): number =>
    top + replicas.length * laneHeight + chartGap + index * (chartHeight + chartGap);
  const bottom = chartY(Object.keys(latencies).length) - chartGap;
  const decades = Math.ceil(Math.log10(Math.max(10_000, ...samples.map(({ tookMs }) => tookMs))));
  const drawSpan = ({ process, kind, fromMs, toMs }: Span): string => {
    const box = { x: toX(fromMs), y: laneY(process), width: Math.max(1, toX(toMs) - toX(fromMs)), fill: colors[kind] };
    const title = element('title', {}, escape(`${process}: ${kind} for ${formatMs(toMs - fromMs)}`));
    const shade = kind === 'leader' ? '' : element('rect', { ...box, height: bottom - box.y, opacity: '0.13' });
    return shade + element('rect', { ...box, height: 14 }, title);
  };
  const height = bottom + 36;
  const parts = [
    element('rect', { width, height, fill: '#fff' }),
    ...drawHeading(report),
    ...replicas.flatMap((name) => [
      text(name, { x: 20, y: laneY(name) + 11 }),
      element('rect', { x: left, y: laneY(name), width: right - left, height: 14, fill: '#eef0f3' }),
    ]),
    ...findSpans(report.timeline, leaders, endMs).map(drawSpan),
    ...Object.entries(latencies).flatMap(([probe, own], i) => drawChart(probe, own, { y: chartY(i), decades, toX })),
    ...chooseTicks(endMs).flatMap((atMs) => [
      element('rect', { x: toX(atMs), y: bottom, width: 1, height: 5 }),
      text(`${atMs / 1000} s`, { x: toX(atMs), y: bottom + 20, 'text-anchor': 'middle' }),
    ]),
  ];
  const style = { 'font-family': 'Helvetica, Arial, sans-serif', 'font-size': 12, fill: '#24292f' };
  const frame = { xmlns: 'http://www.w3.org/2000/svg', width, height, viewBox: `0 0 ${width} ${height}` };
  return `${element('svg', { ...frame, ...style }, `\n${parts.join('\n')}\n`)}\n`;
}

function drawHeading({ cluster, seed, ok, interrupted, verification, linearizability }: ChaosReport): string[] {
  const outcome = interrupted ? 'was interrupted' : ok ? 'passed' : 'failed';
  const title = `flotilla chaos ${outcome} on cluster ${cluster}${seed === undefined ? '' : ` with seed ${seed}`}`;
  const writes = verification
    ? `${verification.lostWrites.length} of ${verification.acknowledgedWrites} acknowledged writes lost`
    : 'Writes not verified';
  const { answeredCalls, clients, verdict } = linearizability;
  const history = verdict === 'violated' ? 'not linearizable' : verdict;
  return [
    text(title, { x: 20, y: 28, 'font-size': 16, 'font-weight': 'bold' }),
    text(`${writes}. History of ${answeredCalls} calls by ${clients} clients: ${history}.`, { x: 20, y: 48 }),
    ...Object.entries(colors).flatMap(([kind, fill], i) => [
      element('rect', { x: left + 90 * i, y: 68, width: 12, height: 12, fill }),
      text(kind, { x: left + 90 * i + 17, y: 78 }),
    ]),
  ];
}

/** Draws latencies on a logarithmic scale. Each operation is a step as wide as it took, so an outage is a plateau. */
function drawChart(
  probe: string,
  samples: readonly LatencySample[],
  { y, decades, toX }: { readonly y: number; readonly decades: number; readonly toX: (atMs: number) => number },
): string[] {
  const toY = (tookMs: number): number => y + chartHeight * (1 - Math.log10(Math.max(1, tookMs)) / decades);
  const points = samples.flatMap(({ atMs, tookMs }) =>
    [atMs, atMs + tookMs].map((ms) => `${Math.round(toX(ms))},${Math.round(toY(tookMs))}`),
  );
  return [
    text(probe, { x: 20, y: y + 28 }),
    text('latency', { x: 20, y: y + 43, fill: '#6e7781' }),
    ...Array.from({ length: decades + 1 }, (_, power) => 10 ** power).flatMap((ms) => [
      element('rect', { x: left, y: toY(ms), width: right - left, height: 1, opacity: '0.1' }),
      text(formatMs(ms), { x: left - 6, y: toY(ms) + 4, 'text-anchor': 'end', 'font-size': 10, fill: '#6e7781' }),
    ]),
    element('polyline', { points: [...new Set(points)].join(' '), fill: 'none', stroke: '#24292f' }),
  ];
}

/** Returns at most 11 round times from 0 to `endMs`. */
function chooseTicks(endMs: number): readonly number[] {
  const power = 10 ** Math.floor(Math.log10(endMs / 10));
  const stepMs = power * ([1, 2, 5].find((factor) => 10 * factor * power >= endMs) ?? 10);
  return Array.from({ length: Math.floor(endMs / stepMs) + 1 }, (_, i) => i * stepMs);
}

function formatMs(ms: number): string {
  return ms < 1000 ? `${Math.round(ms)} ms` : `${Math.round(ms / 100) / 10} s`;
}

type Attributes = Readonly<Record<string, string | number>>;

function text(content: string, attributes: Attributes): string {
  return element('text', attributes, escape(content));
}

function element(name: string, attributes: Attributes, markup = ''): string {
  const list = Object.entries(attributes).map(
    ([key, value]) => ` ${key}="${typeof value === 'number' ? Math.round(value * 10) / 10 : value}"`,
  );
  return `<${name}${list.join('')}>${markup}</${name}>`;
}

function escape(content: string): string {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}
