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

t.test(
  'the protobuf format has the classic buckets of a histogram, and its native buckets as spans and deltas',
  async (t) => {
    const metrics = new Metrics(undefined, { isNative: true });
    const sizes = metrics.histogram({ name: 'h', help: 'H', labels: ['a'], buckets: [1] });
    for (const value of [0, 1, 1, 1.0625, 4]) sizes.with('b').observe(value);
    const expected = [
      '4b 0a0168 120148 1804', // the length, the name, the help and the type
      '2241 0a06 0a0161 120162 3a37', // one series with the label a="b"
      '1a0b 0803 11000000000000f03f', // three values up to 1
      '11 0000000000401c40 0805', // the sum 7.0625 and the count
      '2806 31000000000000f037 3801', // the schema 3, the threshold of zero, and one zero
      '6204 0800 1002 6204 081c 1001', // the buckets 0 and 1, and 14 further on the bucket 16
      '6804 6801 6800', // the counts 2, 1 and 1
    ];
    t.equal((await metrics.protobuf()).toString('hex'), expected.join('').replaceAll(' ', ''));
  },
);
