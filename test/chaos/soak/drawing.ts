/** Draws the series of one cluster as an SVG with a grid of line charts. */
import { type Quantity, type Series, describeSubject, formatValue, units } from './measurements.ts';

interface Chart {
  readonly title: string;
  readonly quantity: Quantity;
  readonly lines: readonly Series[];
}

const columns = 4;
/** The size of a chart, and the margins around its plot area, in pixels. */
const chart = { width: 400, height: 290, left: 75, top: 30, right: 15, bottom: 115 };
/** The largest series of a chart get these colors and an entry in the legend. All others are gray. */
const colors = ['#0072b2', '#e69f00', '#009e73', '#cc79a7', '#56b4e9', '#000000'];
const failureColor = '#d00000';

/**
 * @param minutes the planned length of the run, which is the length of the time axis
 * @param failed series to draw in red
 */
export function drawSeries(allSeries: readonly Series[], minutes: number, failed: ReadonlySet<Series>): string {
  const charts = groupIntoCharts(allSeries.filter(({ points }) => points.length > 1));
  const [width, height] = [columns * chart.width, Math.ceil(charts.length / columns) * chart.height];
  const cells = charts.map((one, index) => {
    const [x, y] = [(index % columns) * chart.width, Math.floor(index / columns) * chart.height];
    return `<g transform="translate(${x} ${y})">${drawChart(one, minutes, failed)}</g>`;
  });
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" font-family="sans-serif" font-size="11">
<rect width="100%" height="100%" fill="white"/>
${cells.join('\n')}
</svg>\n`;
}

/** Each machine gets a row of charts with a line for each process. The other charts have a line for each machine. */
function groupIntoCharts(allSeries: readonly Series[]): readonly Chart[] {
  const quantities = Object.keys(units) as Quantity[];
  const machines = [...new Set(allSeries.map(({ machine }) => machine))];
  const select = (title: string, quantity: Quantity, isWanted: (series: Series) => boolean): Chart => ({
    title,
    quantity,
    lines: allSeries.filter((series) => series.quantity === quantity && isWanted(series)),
  });
  return [
    ...machines.flatMap((name) =>
      quantities.map((quantity) =>
        select(`${name}: ${quantity}`, quantity, ({ machine, process }) => machine === name && process !== undefined),
      ),
    ),
    ...quantities.map((quantity) => select(quantity, quantity, ({ process }) => process === undefined)),
  ].filter(({ lines }) => lines.some((series) => peakOf(series) > 0));
}

function drawChart({ title, quantity, lines }: Chart, plannedMinutes: number, failed: ReadonlySet<Series>): string {
  const { left, top } = chart;
  const [width, height] = [chart.width - left - chart.right, chart.height - top - chart.bottom];
  const minutes = Math.max(plannedMinutes, ...lines.map(({ points }) => points.at(-1)?.minute ?? 0));
  const peak = Math.max(...lines.map(peakOf));
  const x = (minute: number): string => (left + (width * minute) / minutes).toFixed(1);
  const y = (value: number): string => (top + height - (height * value) / (1.05 * peak)).toFixed(1);
  const ranked = lines.toSorted((a, b) => Number(failed.has(b)) - Number(failed.has(a)) || peakOf(b) - peakOf(a));
  const drawn = ranked.map((series, rank) => {
    const color = failed.has(series) ? failureColor : (colors[rank] ?? '#bbbbbb');
    const points = series.points.map(({ minute, value }) => `${x(minute)},${y(value)}`).join(' ');
    const tooltip = `<title>${escapeXml(describeSubject(series))}</title>`;
    const line = `<polyline points="${points}" fill="none" stroke="${color}" stroke-width="1.5">${tooltip}</polyline>`;
    const name = series.process ? `${series.process.name} (pid ${series.process.pid})` : series.machine;
    const legend = `<text x="${left}" y="${top + height + 32 + 13 * rank}" fill="${color}">${escapeXml(name)}</text>`;
    return rank < colors.length ? line + legend : line;
  });
  return [
    `<text x="${left}" y="${top - 8}" font-weight="bold" font-size="13">${title}</text>`,
    `<rect x="${x(minutes / 2)}" y="${top}" width="${width / 2}" height="${height}" fill="#f2f2f2"/>`,
    `<rect x="${left}" y="${top}" width="${width}" height="${height}" fill="none" stroke="#888888"/>`,
    ...[0, peak].map(
      (value) =>
        `<text x="${left - 4}" y="${y(value)}" dy="4" text-anchor="end">${formatValue(quantity, value)}</text>`,
    ),
    ...[0, minutes / 2, minutes].map(
      (minute) =>
        `<text x="${x(minute)}" y="${top + height + 14}" text-anchor="middle">${Math.round(minute)} min</text>`,
    ),
    ...drawn.reverse(),
  ].join('');
}

function peakOf({ points }: Series): number {
  return points.reduce((peak, { value }) => Math.max(peak, value), 0);
}

function escapeXml(text: string): string {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}
