/** Tests how the budget of a server's clients counts, and whom it evicts. */
import t from 'tap';
import { ClientBudget, createManualClock } from '@flotilla/base';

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
