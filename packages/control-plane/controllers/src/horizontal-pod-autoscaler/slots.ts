/**
 * Limits how many autoscaler checks run concurrently, in first-in, first-out order. A check yields its slot between two
 * metrics, so an autoscaler with thousands of metrics delays the other autoscalers by one request at a time, not by all
 * of its requests.
 */

/**
 * Releases the concurrency slot of the calling autoscaler check. Resolves after all checks that were already waiting
 * have received a slot.
 */
export type GiveWay = () => Promise<void>;

export function createSlots(size: number): (check: (giveWay: GiveWay) => Promise<void>) => Promise<void> {
  const waiting = new Set<() => void>();
  let free = size;
  const enter = async (): Promise<void> => {
    if (free > 0) free--;
    else await new Promise<void>((resolve) => waiting.add(resolve));
  };
  const leave = (): void => {
    const [next] = waiting;
    if (!next) return void free++;
    waiting.delete(next);
    next();
  };
  return async (check) => {
    await enter();
    try {
      await check(() => {
        leave();
        return enter();
      });
    } finally {
      leave();
    }
  };
}
