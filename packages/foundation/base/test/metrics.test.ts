import { Metrics, exponentialBuckets } from '@flotilla/base/metrics';
import t from 'tap';

const samplesOf = async (metrics: Metrics): Promise<readonly string[]> =>
  (await metrics.text()).match(/^\w.*/gmu) ?? [];

t.test('a histogram is cumulative, includes its bounds, and prints them as Go does', async (t) => {
  const metrics = new Metrics();
  const buckets = [...exponentialBuckets({ start: 1e-6, factor: 10, count: 2 }), 1, 2.592e6];
  const sizes = metrics.histogram({ name: 'h', help: 'Sizes.', buckets });
  for (const value of [1, 0, 3e6]) sizes.with().observe(value);
  t.strictSame(await samplesOf(metrics), [
    'h_bucket{le="1e-06"} 1',
    'h_bucket{le="9.999999999999999e-06"} 1',
    'h_bucket{le="1"} 2',
    'h_bucket{le="2.592e+06"} 2',
    'h_bucket{le="+Inf"} 3',
    'h_sum 3000001',
    'h_count 3',
  ]);
});

t.test('series begin at their first use, are escaped, and are limited in number', async (t) => {
  const metrics = new Metrics();
  const total = metrics.counter({ name: 'c', help: 'Calls.', labels: ['name'] });
  t.strictSame(await samplesOf(metrics), []);
  total.with('"\\\n').add(2);
  t.strictSame(await samplesOf(metrics), [String.raw`c{name="\"\\\n"} 2`]);
  for (let i = 0; i < 11_000; i++) total.with(String(i)).add();
  t.equal((await samplesOf(metrics)).length, 10_000);
});
