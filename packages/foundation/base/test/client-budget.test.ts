/** Tests how the budget of a server's clients counts, and whom it evicts. */
import t from 'tap';
import { ClientBudget, createManualClock } from '@flotilla/base';
import { exceeded, refuseIf, testBoundaries } from './support/boundaries.ts';

function setUp() {
  const clock = createManualClock();
  const budget = new ClientBudget({ maxBytes: 100_000, clock });
  const evicted: string[] = [];
  const hold = (name: string, bytes: number, { isLossless = false, transferredBytes = (): number => 0 } = {}): void => {
    const evict = (): void => {
      evicted.push(name);
      account.set(0);
    };
    const account = budget.open({ isLossless, transferredBytes, evict });
    account.set(bytes);
  };
  return { clock, budget, evicted, hold };
}

t.test('a buffer that several accounts hold counts once', (t) => {
  const { budget } = setUp();
  const buffer = new Uint8Array(5000);
  const accounts = [1, 2].map(() => budget.open({ transferredBytes: () => 0, evict: () => undefined }));
  for (const account of accounts) account.add(buffer);
  t.equal(budget.heldBytes, 5000);
  t.same(
    accounts.map((account) => (account.remove(buffer), budget.heldBytes)),
    [5000, 0],
  );
  t.end();
});

t.test('below the bound, only accounts that lose nothing are evicted', async (t) => {
  const { clock, evicted, hold } = setUp();
  hold('response', 60_000);
  hold('events', 30_000, { isLossless: true });
  await clock.advance(60_000);
  t.same(evicted, ['events']);
});

t.test('at the bound, the longest stalled account is evicted, and never one whose client reads', async (t) => {
  const { clock, budget, evicted, hold } = setUp();
  let read = 0;
  hold('reading', 30_000, { transferredBytes: () => (read += 10_000) });
  hold('first', 40_000);
  await clock.advance(500);
  hold('second', 40_000);
  const space = budget.space();
  await clock.advance(1000);
  t.same(evicted, [], 'a short stall is tolerated');
  await clock.advance(60_000);
  t.same(evicted, ['first']);
  await space;
});

/** Holds bytes without reading them, and refuses if the account is evicted within the time. */
async function stall({ bytes = 100_000, ms = 60_000, isLossless = false }): Promise<void> {
  const { clock, evicted, hold } = setUp();
  hold('stalled', bytes, { isLossless });
  await clock.advance(ms);
  refuseIf(evicted.length > 0);
}

testBoundaries(t, {
  'the use of a budget of 100,000 at which watchers keep their queues': {
    limit: 49_999,
    attempt: (bytes) => stall({ bytes, isLossless: true }),
    refusal: exceeded,
  },
  'the use of a budget of 100,000 at which no call is ended': {
    limit: 99_999,
    attempt: (bytes) => stall({ bytes }),
    refusal: exceeded,
  },
  'the milliseconds that a call may stall in a full budget': {
    limit: 2_000,
    margin: 250,
    attempt: (ms) => stall({ ms }),
    refusal: exceeded,
  },
});
