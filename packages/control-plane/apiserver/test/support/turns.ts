/** Counts how much parsing is done in one event loop iteration, on a clock that doesn't depend on the machine. */
import { setImmediate as nextTurn } from 'node:timers/promises';

const parseMs = 0.1;

/**
 * Runs `run`, and counts the calls of `JSON.parse` whose text includes `mark`. Meanwhile each such call also advances
 * `performance.now` by 0.1 ms, so a slice of time holds a bounded number of them however fast the machine is.
 */
export async function countParses<T>(mark: string, run: () => Promise<T>) {
  const [parse, now] = [JSON.parse, performance.now.bind(performance)];
  const count = { total: 0, inTurn: 0, mostInTurn: 0, isOver: false };
  JSON.parse = (text, reviver) => {
    if (text.includes(mark)) {
      count.total++;
      count.mostInTurn = Math.max(count.mostInTurn, ++count.inTurn);
    }
    return parse(text, reviver) as unknown;
  };
  performance.now = () => now() + count.total * parseMs;
  const turning = (async () => {
    for (; !count.isOver; count.inTurn = 0) await nextTurn();
  })();
  try {
    const result = await run();
    return { result, total: count.total, mostInTurn: count.mostInTurn };
  } finally {
    count.isOver = true;
    JSON.parse = parse;
    Reflect.deleteProperty(performance, 'now');
    await turning;
  }
}
