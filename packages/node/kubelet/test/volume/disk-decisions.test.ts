/** Tests who is blamed for a full disk, and which evictions are worthwhile. */
import type { Pod } from '@flotilla/api';
import t from 'tap';
import { isWorthEvicting } from '../../dist/eviction/order.js';
import { GrowthHistory } from '../../dist/eviction/growth.js';

/** The namespace of a directory is its name without digits. NaN stands for a failed measurement. */
const toSizes = (sizes: Record<string, number>) =>
  new Map(
    Object.entries(sizes).map(([id, size]) => [
      id,
      { namespace: id.replace(/\d+/, ''), size: Number.isNaN(size) ? undefined : size },
    ]),
  );

/** Each sample has the free amount, and the sizes of `db` and `log`. The threshold is 100. */
const histories: readonly (readonly [title: string, samples: string, blamed: string | undefined])[] = [
  ['the claim that grew, not the largest', '200 700 0, 90 700 110', 'log'],
  ['the claim that grew, not the one that wrote last', '900 0 0, 101 0 799, 99 2 799', 'log'],
  ['recent growth, not earlier growth', '900 0 0, 200 700 0, 90 700 110', 'log'],
  ['no claim if something else filled the disk', '900 0 0, 90 20 0', undefined],
  ['a claim that takes the rest of a disk that was already short', '900 0 0, 90 0 0, 60 0 30', 'log'],
  ['no claim for files that were not measured before', '200 ? 0, 90 700 110', 'log'],
  ['no claim if an unmeasured one may have grown as much', '200 0 0, 90 55 ?', undefined],
  ['no claim just for being unmeasured', '200 0 0, 90 ? 0', undefined],
  ['no claim without an earlier sample', '90 700 0', undefined],
];
for (const [title, samples, blamed] of histories) {
  void t.test(`a shortage is blamed on ${title}`, async (t) => {
    const history = new GrowthHistory();
    const blames = samples.split(', ').map((sample) => {
      const [available = 0, db = 0, log = 0] = sample.split(' ').map(Number);
      return history.add({ available, threshold: 100 }, toSizes({ db, log }));
    });
    t.equal(blames.at(-1)?.id, blamed);
  });
}

void t.test('a namespace cannot shift the blame by spreading its growth over many claims', async (t) => {
  const history = new GrowthHistory();
  const logs = Object.fromEntries(Array.from({ length: 30 }, (_, i) => [`log${i}`, 10]));
  history.add({ available: 400, threshold: 100 }, new Map());
  t.equal(history.add({ available: 84, threshold: 100 }, toSizes({ db: 15, ...logs, log7: 11 })).id, 'log7');
});

void t.test(
  'disk pressure evicts no pod that would free next to nothing, unless it may be filling a hostPath',
  async (t) => {
    const judge = (used: number, { readOnly = true, hasBlamedClaim = false } = {}): boolean => {
      const spec = {
        volumes: [{ name: 'v', hostPath: { path: '/v' } }],
        containers: [{ name: 'c', volumeMounts: [{ name: 'v', mountPath: '/v', readOnly }] }],
      };
      const pod: Pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, spec };
      const threshold = {
        signal: 'nodefs.available',
        below: { units: 1000 },
        graceMs: 0,
        reclaim: { units: 0 },
      } as const;
      return isWorthEvicting(
        { pod, used },
        { threshold, observations: { 'nodefs.available': { available: 0, capacity: 9000 } }, hasBlamedClaim },
      );
    };
    t.strictSame([judge(49), judge(50)], [false, true]);
    t.strictSame([judge(0, { readOnly: false }), judge(0, { readOnly: false, hasBlamedClaim: true })], [true, false]);
  },
);
