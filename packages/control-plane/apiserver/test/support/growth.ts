/**
 * Detects superlinear work by comparing the work that code does for one input with the work for an input four times as
 * large.
 */
import { grownTooMuch, countWork } from './work.ts';

/**
 * Runs `act` on inputs of `size` and of four times `size`. Returns the code locations whose work grew clearly faster
 * than the input, or an empty list if there are none.
 */
export async function growth<T>(
  size: number,
  inputOf: (size: number) => T,
  act: (input: T) => unknown,
): Promise<readonly string[]> {
  const [small, large] = [inputOf(size), inputOf(4 * size)];
  // This warm-up run creates shared, lazily initialized state, which must not be counted.
  await act(small);
  // V8 misses calls while it optimizes a function, which makes the smaller input look cheaper at random locations. Real
  // superlinear growth shows at the same location every time, so only locations that grow in every attempt are
  // reported.
  let grown = grownTooMuch(await countWork(() => act(small)), await countWork(() => act(large)));
  for (let tries = 1; tries < 5 && grown.size > 0; tries++) {
    const again = grownTooMuch(await countWork(() => act(small)), await countWork(() => act(large)));
    grown = new Map([...again].filter(([place]) => grown.has(place)));
  }
  return [...grown].map(([place, counts]) => `${place}: ${counts}`);
}
