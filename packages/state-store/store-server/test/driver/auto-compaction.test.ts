/** Tests automatic compaction in periodic and revision mode, with a fake clock. */
import t from 'tap';
import { silentLogger } from '@flotilla/base';
import { toRpcError } from '@flotilla/mvcc';
import { createTestClock } from '@flotilla/mvcc/test/support/test-clock';
import { type AutoCompactionRule, startAutoCompaction } from '@flotilla/store-server';

const minuteMs = 60_000;

function begin(rule: AutoCompactionRule) {
  const clock = createTestClock();
  const state = { revision: 1, leads: true, rejection: undefined as Error | undefined };
  const compacted: number[] = [];
  const timer = startAutoCompaction({
    rule,
    clock,
    logger: silentLogger,
    revision: () => state.revision,
    leads: () => state.leads,
    compact: (revision) => {
      compacted.push(revision);
      return state.rejection ? Promise.reject(state.rejection) : Promise.resolve();
    },
    onFailure: (error) => {
      throw error;
    },
  });
  /** Advances the clock by `count` minutes, adding 100 revisions per minute. */
  const minutes = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      state.revision += 100;
      clock.advance(minuteMs);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  return { state, compacted, minutes, timer };
}

t.test('periodic auto-compaction compacts once per period, up to the revision of one period ago', async (t) => {
  const { compacted, minutes, timer } = begin({ mode: 'periodic', periodMs: 10 * minuteMs });
  await minutes(9);
  t.strictSame(compacted, []);
  await minutes(1);
  t.strictSame(compacted, [1], 'what it was at the start');
  await minutes(10);
  t.strictSame(compacted, [1, 901]);
  await minutes(20);
  t.strictSame(compacted, [1, 901, 1901, 2901]);
  timer.cancel();
});

t.test(
  'periodic auto-compaction with a period above an hour retains the whole period and compacts hourly',
  async (t) => {
    const { compacted, minutes, timer } = begin({ mode: 'periodic', periodMs: 180 * minuteMs });
    await minutes(179);
    t.strictSame(compacted, []);
    await minutes(1);
    t.strictSame(compacted, [1]);
    await minutes(59);
    t.strictSame(compacted, [1]);
    await minutes(1);
    t.strictSame(compacted, [1, 5401], 'three hours and a sample stay');
    timer.cancel();
  },
);

t.test(
  'periodic auto-compaction does nothing on a follower, and starts immediately when the member becomes leader',
  async (t) => {
    const { state, compacted, minutes, timer } = begin({ mode: 'periodic', periodMs: 10 * minuteMs });
    state.leads = false;
    await minutes(30);
    t.strictSame(compacted, []);
    state.leads = true;
    await minutes(1);
    t.strictSame(compacted, [2001], 'a new leader goes on at once with what it has sampled');
    timer.cancel();
  },
);

t.test('auto-compaction in revision mode compacts all but the newest revisions every five minutes', async (t) => {
  const { compacted, minutes, timer } = begin({ mode: 'revision', retention: 700 });
  await minutes(5);
  t.strictSame(compacted, []);
  await minutes(5);
  t.strictSame(compacted, [301]);
  await minutes(5);
  t.strictSame(compacted, [301, 801]);
  timer.cancel();
});

t.test(
  'auto-compaction retries a failed compaction, and treats an already compacted revision as success',
  async (t) => {
    const { state, compacted, minutes, timer } = begin({ mode: 'revision', retention: 100 });
    state.rejection = toRpcError('timeout');
    await minutes(5);
    state.revision -= 500;
    await minutes(5);
    t.strictSame(compacted, [401, 401]);
    state.rejection = toRpcError('compacted');
    state.revision -= 500;
    await minutes(5);
    state.revision -= 500;
    await minutes(5);
    t.strictSame(compacted, [401, 401, 401]);
    timer.cancel();
  },
);
