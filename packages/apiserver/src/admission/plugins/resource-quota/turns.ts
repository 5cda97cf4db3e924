/**
 * A lock for each key: writers of the same key run one after another. A compare then fails only because of other
 * servers.
 */
export interface Turns {
  /** Waits for all earlier holders of the key. @returns a function that releases the key; it must be called. */
  enter(key: string): Promise<() => void>;
}

export function createTurns(): Turns {
  const last = new Map<string, Promise<void>>();
  return {
    async enter(key) {
      const before = last.get(key);
      let leave: () => void = () => undefined;
      const own = new Promise<void>((resolve) => {
        leave = resolve;
      });
      last.set(key, own);
      await before;
      return () => {
        if (last.get(key) === own) last.delete(key);
        leave();
      };
    },
  };
}
