/** Draws a time series chart with uPlot. Only the props `points` and `level` may change after the first render. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';

export interface PlotProps {
  /** The samples to plot, oldest first. */
  readonly points: readonly { readonly atMs: number; readonly value: number | undefined }[];
  /** A reference value, such as the resource request, which is drawn as a dashed line. */
  readonly level?: number | undefined;
  /** The lowest allowed maximum of the vertical axis. */
  readonly minTop: number;
  /** True if the ticks of the vertical axis are spaced by powers of two, as is suitable for bytes. */
  readonly isBinary?: boolean;
  format(value: number): string;
}

const minWindowSeconds = 60;
/** The style of both axes. Its colors are readable on dark and on light backgrounds. */
const axis = {
  stroke: '#7d8590',
  grid: { stroke: '#7d859024', width: 1 },
  ticks: { show: false },
  font: '11px system-ui',
};
/** Draws a dot at the newest sample. Without it, a chart that has only one sample would look empty. */
const newestPoint: uPlot.Series.Points = {
  show: false,
  size: 6,
  fill: '#2f81f7',
  filter: ({ data }) => [data[0].length - 1],
};
const powersOfTwo = Array.from({ length: 53 }, (_, power) => 2 ** power);

function agoText(seconds: number): string {
  if (seconds === 0) return 'now';
  return `−${Math.floor(-seconds / 60)}:${String(-seconds % 60).padStart(2, '0')}`;
}

function optionsOf({ minTop, isBinary, format }: PlotProps): Omit<uPlot.Options, 'width' | 'height'> {
  return {
    legend: { show: false },
    cursor: { show: false },
    padding: [8, 14, 0, 0],
    scales: { x: { time: false }, y: { range: (_chart, _min, max) => [0, Math.max(minTop, max * 1.15)] } },
    axes: [
      {
        ...axis,
        size: 24,
        gap: 9,
        space: 70,
        grid: { show: false },
        incrs: [15, 30, 60, 120, 300, 600],
        values: (_chart, ticks) => ticks.map(agoText),
      },
      {
        ...axis,
        size: 58,
        space: 22,
        ...(isBinary && { incrs: powersOfTwo }),
        values: (_chart, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      { stroke: '#2f81f7', fill: '#2f81f726', width: 2, points: newestPoint },
      { stroke: '#c98a1b', dash: [6, 5], width: 1.5, points: { show: false } },
    ],
  };
}

export function Plot(props: PlotProps): VNode {
  const { points, level } = props;
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(null);

  useLayoutEffect(() => {
    const element = place.current;
    if (!element) return undefined;
    const size = () => ({ width: element.clientWidth, height: element.clientHeight });
    const drawn = new uPlot({ ...optionsOf(props), ...size() }, [[], [], []], element);
    const sizes = new ResizeObserver(() => drawn.setSize(size()));
    sizes.observe(element);
    chart.current = drawn;
    return () => {
      sizes.disconnect();
      drawn.destroy();
    };
  }, []);

  useLayoutEffect(() => {
    const nowMs = points.at(-1)?.atMs ?? 0;
    const start = { atMs: nowMs - minWindowSeconds * 1_000, value: undefined };
    const all = points[0] && points[0].atMs > start.atMs ? [start, ...points] : points;
    chart.current?.setData([
      all.map(({ atMs }) => (atMs - nowMs) / 1_000),
      all.map(({ value }) => value ?? null),
      all.map(() => level ?? null),
    ]);
  }, [points, level]);

  return <div ref={place} />;
}
