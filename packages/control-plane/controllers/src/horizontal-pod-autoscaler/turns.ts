/**
 * Lets a few checks of autoscalers run at a time, in the order of their arrival. A check gives up its place between two metrics, so
 * an autoscaler with thousands of metrics delays the others by one request, and not by all of its requests.
 */

/** Lets every check that waits go first. */
export type GiveWay = () => Promise<void>;

export function createTurns(size: number): (check: (giveWay: GiveWay) => Promise<void>) => Promise<void> {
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
