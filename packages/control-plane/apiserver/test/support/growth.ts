/** Compares what code does for an input with what it does for one four times as large. */
import { grownTooMuch, countWork } from './work.ts';

/** Runs `act` on an input of some size and on one four times as large. */
export async function growth<T>(
  size: number,
  inputOf: (size: number) => T,
  act: (input: T) => unknown,
): Promise<readonly string[]> {
  const [small, large] = [inputOf(size), inputOf(4 * size)];
  // The first request makes the things that all requests share.
  await act(small);
  // V8 misses calls while it optimises a function, which makes the smaller input look cheaper: now here, now there. A real growth is
  // in the same place each time.
  let grown = grownTooMuch(await countWork(() => act(small)), await countWork(() => act(large)));
  for (let tries = 1; tries < 5 && grown.size > 0; tries++) {
    const again = grownTooMuch(await countWork(() => act(small)), await countWork(() => act(large)));
    grown = new Map([...again].filter(([place]) => grown.has(place)));
  }
  return [...grown].map(([place, counts]) => `${place}: ${counts}`);
}
