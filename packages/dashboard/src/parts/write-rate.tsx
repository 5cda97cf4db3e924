/** A chart of the store's writes a second, over the last two minutes. */
import type { StoreMembers } from '@flotilla/api';
import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';

const windowSeconds = 120;
const height = 150;
/** These greys can be read on dark and on light backgrounds. */
const axis = { stroke: '#7d8590', grid: { stroke: '#7d859030', width: 1 }, ticks: { show: false } };

const options: Omit<uPlot.Options, 'width'> = {
  height,
  legend: { show: false },
  cursor: { show: false },
  scales: {
    x: { time: false, range: [-windowSeconds, 0] },
    y: { range: (_chart, _min, max) => [0, Math.max(5, max * 1.1)] },
  },
  axes: [
    { ...axis, size: 24, values: (_chart, ticks) => ticks.map((tick) => (tick === 0 ? 'now' : `${tick} s`)) },
    axis,
  ],
  series: [{}, { stroke: '#2f81f7', fill: '#2f81f730', width: 2, points: { show: false } }],
};

interface Sample {
  readonly seconds: number;
  readonly revision: number;
  readonly rate: number | null;
}

export function WriteRate({ store }: { readonly store: StoreMembers }): VNode {
  const place = useRef<HTMLElement>(null);
  const chart = useRef<uPlot>(null);
  const samples = useRef<readonly Sample[]>([]);

  useEffect(() => {
    const element = place.current;
    if (!element) return undefined;
    const drawn = new uPlot({ ...options, width: element.clientWidth }, [[], []], element);
    const sizes = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height }));
    sizes.observe(element);
    chart.current = drawn;
    return () => {
      sizes.disconnect();
      drawn.destroy();
    };
  }, []);

  useEffect(() => {
    const { revision } = store;
    if (revision === 0) return;
    const seconds = performance.now() / 1_000;
    const last = samples.current.at(-1);
    const rate = last ? Math.max(0, revision - last.revision) / (seconds - last.seconds) : null;
    const kept = [...samples.current.slice(-windowSeconds), { seconds, revision, rate }];
    samples.current = kept;
    chart.current?.setData([kept.map((one) => one.seconds - seconds), kept.map((one) => one.rate)]);
  }, [store]);

  return (
    <figure ref={place}>
      <figcaption>Writes per second; revision {store.revision.toLocaleString('en')}</figcaption>
    </figure>
  );
}
