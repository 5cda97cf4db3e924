/** Counts how much work is done in one event loop iteration, on a clock that doesn't depend on the machine. */
import { setImmediate as nextTurn } from 'node:timers/promises';

const unitMs = 0.1;

/**
 * Runs `run`, which calls `count` for each unit of work. Meanwhile each unit also advances `performance.now` by 0.1 ms,
 * so the longest slice holds at most 160 units, and those of the step that ends it, however fast the machine is.
 */
export async function countInTurns<T>(run: (count: () => void) => Promise<T>) {
  const now = performance.now.bind(performance);
  const units = { total: 0, inTurn: 0, mostInTurn: 0, isOver: false };
  performance.now = () => now() + units.total * unitMs;
  const turning = (async () => {
    for (; !units.isOver; units.inTurn = 0) await nextTurn();
  })();
  try {
    const result = await run(() => {
      units.total++;
      units.mostInTurn = Math.max(units.mostInTurn, ++units.inTurn);
    });
    return { result, total: units.total, mostInTurn: units.mostInTurn };
  } finally {
    units.isOver = true;
    Reflect.deleteProperty(performance, 'now');
    await turning;
  }
}

/** Counts the calls of `JSON.parse` whose text includes `mark`. */
export function countParses<T>(mark: string, run: () => Promise<T>) {
  const { parse } = JSON;
  return countInTurns((count) => {
    JSON.parse = (text, reviver) => {
      if (text.includes(mark)) count();
      return parse(text, reviver) as unknown;
    };
    return run().finally(() => (JSON.parse = parse));
  });
}
