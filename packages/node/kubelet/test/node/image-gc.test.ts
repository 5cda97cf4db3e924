/** Tests `planRemoval`, which chooses the images that image garbage collection removes. */
import t from 'tap';
import { defaultImageGcLimits, planRemoval } from '@flotilla/kubelet';

t.test('image GC removes the least recently used images when the disk is full, and no more than necessary', (t) => {
  const minute = 60_000;
  const image = (id: string, size: number, firstSeenMs: number, lastUsedMs: number) => ({
    id,
    size,
    firstSeenMs,
    lastUsedMs,
  });
  const unused = [
    image('young', 10, 9 * minute, 9 * minute),
    image('late', 5, 0, 8 * minute),
    image('early', 5, 0, minute),
  ];
  const remove = (available: number, more = {}) =>
    planRemoval(unused, { capacity: 100, available }, { ...defaultImageGcLimits, ...more }, 10 * minute);
  t.same(remove(16), { ids: [], missing: 0 });
  t.same(remove(15), { ids: ['early'], missing: 0 });
  t.same(remove(12), { ids: ['early', 'late'], missing: 0 });
  t.same(remove(5), { ids: ['early', 'late'], missing: 5 }, 'the young one stays');
  t.same(remove(5, { imageGCHighThresholdPercent: 100 }), { ids: [], missing: 0 });
  t.same(remove(90, { imageMaximumGCAgeMs: 5 * minute }), { ids: ['early'], missing: 0 });
  t.end();
});
