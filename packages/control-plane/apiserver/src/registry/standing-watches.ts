/**
 * The open watches of each user, so that they can be sent a bookmark on demand. The winner of an election must bring
 * each of its caches to the revision of its victory. Without a bookmark it would have to open dozens of watches anew to
 * learn that nothing has changed. So would the garbage collector, before it orphans the dependents of an object.
 */
import { queueWake } from '../cache/wake-queue.ts';

export class StandingWatches {
  readonly #byUser = new Map<string, Set<() => void>>();

  /** @returns a function that removes the watch again */
  add(user: string, bookmark: () => void): () => void {
    const bookmarks = this.#byUser.get(user) ?? new Set();
    this.#byUser.set(user, bookmarks.add(bookmark));
    return () => {
      bookmarks.delete(bookmark);
      if (bookmarks.size === 0) this.#byUser.delete(user);
    };
  }

  /** Resolves when the bookmarks have left, unless a client does not read. */
  async bookmark(user: string): Promise<void> {
    for (const bookmark of this.#byUser.get(user) ?? []) bookmark();
    // The first wait ends in the turn in which the last watch wakes, the second when that watch has written.
    await new Promise<void>(queueWake);
    await new Promise<void>(queueWake);
  }
}
