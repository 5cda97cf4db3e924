/** Tests the `Metrics` registry and its output in the Prometheus text format. */
import { Metrics, exponentialBuckets } from '@flotilla/base/metrics';
import t from 'tap';

const samplesOf = async (metrics: Metrics): Promise<readonly string[]> =>
  (await metrics.text()).match(/^\w.*/gmu) ?? [];

t.test('histogram buckets are cumulative, have inclusive upper bounds, and format the bounds as Go does', async (t) => {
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

t.test(
  'a metric creates each series on first use, escapes label values, and exports at most 10,000 series',
  async (t) => {
    const metrics = new Metrics();
    const total = metrics.counter({ name: 'c', help: 'Calls.', labels: ['name'] });
    t.strictSame(await samplesOf(metrics), []);
    total.with('"\\\n').add(2);
    t.strictSame(await samplesOf(metrics), [String.raw`c{name="\"\\\n"} 2`]);
    for (let i = 0; i < 11_000; i++) total.with(String(i)).add();
    t.equal((await samplesOf(metrics)).length, 10_000);
  },
);

t.test(
  'a custom metrics layout controls bucket labels, the separator between metrics, and whether unused series are exported',
  async (t) => {
    const metrics = new Metrics({
      boundText: String,
      isBoundFirst: true,
      servesUnusedSeries: false,
      metricSeparator: '\n',
    });
    const labels = ['peer'] as const;
    metrics.counter({ name: 'plain', help: 'A.' });
    metrics.counter({ name: 'sent', help: 'B.', labels }).with('unused');
    metrics.gauge({ name: 'up', help: 'C.', labels }).with('a').set(0);
    const sizes = metrics.histogram({ name: 'size', help: 'D.', labels, buckets: [1e6] });
    sizes.with('unused');
    sizes.with('a').observe(2);
    t.strictSame((await metrics.text()).split('\n\n'), [
      '# HELP plain A.\n# TYPE plain counter\nplain 0',
      '# HELP sent B.\n# TYPE sent counter',
      '# HELP up C.\n# TYPE up gauge\nup{peer="a"} 0',
      '# HELP size D.\n# TYPE size histogram\nsize_bucket{le="1000000",peer="a"} 1\nsize_bucket{le="Infinity",peer="a"} 1\n' +
        'size_sum{peer="a"} 2\nsize_count{peer="a"} 1\n',
    ]);
  },
);
