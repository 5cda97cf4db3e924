/** A cache of answers with a time to live. Equal questions at the same time are asked once. Failures are not cached. */
import { createBoundedMap } from './bounded-map.ts';
import type { Clock } from '../time/clock.ts';

export interface RememberedAnswers<T> {
  /** The answer to the question of this key: a remembered one, or what `ask` resolves with. */
  get(key: string, ask: () => Promise<T>): T | Promise<T>;
}

export interface Remembering<T> {
  readonly clock: Clock;
  /** The most answers that are cached. The least recently used one is dropped first. */
  readonly capacity: number;
  /** How long an answer stays good, milliseconds. */
  readonly ttlMs: (answer: T) => number;
}

export function rememberedAnswers<T>({ clock, capacity, ttlMs }: Remembering<T>): RememberedAnswers<T> {
  const known = createBoundedMap<string, { readonly answer: T; readonly untilMs: number }>(capacity);
  const asked = new Map<string, Promise<T>>();
  return {
    get(key, ask) {
      const entry = known.get(key);
      if (entry && clock.monotonicMs() < entry.untilMs) return entry.answer;
      const running = asked.get(key);
      if (running) return running;
      const asking = ask()
        .then((answer) => {
          known.set(key, { answer, untilMs: clock.monotonicMs() + ttlMs(answer) });
          return answer;
        })
        .finally(() => asked.delete(key));
      asked.set(key, asking);
      return asking;
    },
  };
}
