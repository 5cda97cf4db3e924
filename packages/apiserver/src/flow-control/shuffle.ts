/**
 * Shuffle sharding: each flow gets a small set of queues (its _hand_), computed from its name. Two flows seldom have
 * the same hand, so a busy flow fills only its own queues, and other flows nearly always have a free one.
 */

/** @returns `handSize` different numbers below `queues`, always the same for the same flow. */
export function handOf(
  flow: string,
  { queues, handSize }: { readonly queues: number; readonly handSize: number },
): readonly number[] {
  const next = numbersFrom(hashOf(flow));
  const hand = new Set<number>();
  while (hand.size < Math.min(handSize, queues)) hand.add(next() % queues);
  return [...hand];
}

/** FNV-1a. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return hash >>> 0;
}

/** SplitMix32: evenly spread from any start. */
function numbersFrom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x9e3779b9) | 0;
    let mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
    return (mixed ^ (mixed >>> 15)) >>> 0;
  };
}
