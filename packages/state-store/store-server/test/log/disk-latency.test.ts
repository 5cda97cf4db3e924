/** Tests DiskLatency, which decides whether the disk is fast enough for synchronous writes. */
import t from 'tap';
import { DiskLatency } from '@flotilla/store-server';

function paceAfter(...durationsMs: readonly number[]): DiskLatency {
  const pace = new DiskLatency();
  for (const durationMs of durationsMs) pace.took(durationMs);
  return pace;
}

const times = (count: number, durationMs: number): number[] => Array.from({ length: count }, () => durationMs);

t.test('DiskLatency reports a fast disk only after 16 fast writes', async (t) => {
  t.equal(paceAfter(...times(15, 0.2)).fast, false);
  t.equal(paceAfter(...times(16, 0.2)).fast, true);
});

t.test(
  'after a write stalls for 10 ms, DiskLatency needs 16 more fast writes to report a fast disk again',
  async (t) => {
    const hung = [...times(100, 0.2), 10];
    t.equal(paceAfter(...hung).fast, false);
    t.equal(paceAfter(...hung, ...times(15, 0.2)).fast, false);
    t.equal(paceAfter(...hung, ...times(16, 0.2)).fast, true);
  },
);

t.test('DiskLatency still reports a fast disk after occasional slow writes below the stall threshold', async (t) => {
  t.equal(paceAfter(...times(100, 0.2), 6, ...times(4, 0.2), 6).fast, true);
});

t.test('DiskLatency does not report a fast disk while the average write takes 4 ms', async (t) => {
  t.equal(paceAfter(...times(200, 4)).fast, false);
  t.equal(paceAfter(...times(200, 4), ...times(40, 0.2)).fast, true);
});

t.test(
  'in a starved process, DiskLatency reports a fast disk if one of the last 16 writes did not stall',
  async (t) => {
    const pace = new DiskLatency(() => true);
    t.equal(pace.fast, false);
    for (const durationMs of [9, ...times(15, 300)]) pace.took(durationMs);
    t.equal(pace.fast, true);
    pace.took(10);
    t.equal(pace.fast, false);
  },
);
