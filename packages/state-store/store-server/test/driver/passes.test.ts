/**
 * Tests Passes, which decides whether the Raft driver runs immediately or after the event loop has polled the sockets.
 */
import t from 'tap';
import { Passes } from '@flotilla/store-server';

/** The callbacks that were scheduled and have not run yet. */
interface Asked {
  readonly endOfIteration: (() => void)[];
  readonly soon: (() => void)[];
}

function turnsWith(isCalm: () => boolean): {
  readonly passes: Passes;
  readonly asked: Asked;
  readonly ran: () => number;
} {
  const asked: Asked = { endOfIteration: [], soon: [] };
  let ran = 0;
  const passes = new Passes({
    endOfIteration: (callback) => asked.endOfIteration.push(callback),
    soon: (callback) => asked.soon.push(callback),
    isCalm,
    pass: () => void ran++,
  });
  return { passes, asked, ran: () => ran };
}

t.test(
  'a member processes a new Raft entry immediately if no others are in flight, and otherwise lets the event loop poll the sockets first',
  async (t) => {
    let isCalm = true;
    const { passes, asked, ran } = turnsWith(() => isCalm);
    passes.hurry();
    passes.hurry();
    passes.schedule();
    t.equal(asked.soon.length, 1, 'one pass for all that asked');
    asked.soon.pop()?.();
    t.equal(ran(), 1);
    isCalm = false;
    passes.hurry();
    t.equal(asked.soon.length, 0);
    asked.endOfIteration.pop()?.();
    t.equal(ran(), 2);
  },
);

t.test(
  'a member runs its Raft loop at most 64 times in a row before it lets the event loop poll the sockets',
  async (t) => {
    const { passes, asked } = turnsWith(() => true);
    let row = 0;
    let longest = 0;
    for (let i = 0; i < 1000; i++) {
      passes.hurry();
      const soon = asked.soon.pop();
      row = soon ? row + 1 : 0;
      longest = Math.max(longest, row);
      (soon ?? asked.endOfIteration.pop())?.();
    }
    t.ok(longest > 1 && longest <= 64, `${longest} in a row`);
  },
);
