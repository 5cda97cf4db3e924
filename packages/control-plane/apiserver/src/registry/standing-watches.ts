/**
 * Tracks the open watches of each user, so that they can be sent a bookmark on demand. The winner of an election must
 * bring all of its caches up to the revision at which it won, and the garbage collector has the same need before it
 * orphans an object's dependents. Without bookmarks, they would have to reopen dozens of watches only to find that
 * nothing has changed.
 */
import { queueWake } from '../request/scheduler.ts';

export class StandingWatches {
  readonly #byUser = new Map<string, Set<() => void>>();

  /** Registers a watch of a user. Returns a function that unregisters it. */
  add(user: string, bookmark: () => void): () => void {
    const bookmarks = this.#byUser.get(user) ?? new Set();
    this.#byUser.set(user, bookmarks.add(bookmark));
    return () => {
      bookmarks.delete(bookmark);
      if (bookmarks.size === 0) this.#byUser.delete(user);
    };
  }

  /**
   * Sends a bookmark to each of a user's watches. Resolves when the bookmarks have been written, except to clients that
   * are not reading.
   */
  async bookmark(user: string): Promise<void> {
    for (const bookmark of this.#byUser.get(user) ?? []) bookmark();
    // Wait twice in the FIFO queue that wakes watches when they have events to send. The first wait ends in the event
    // loop iteration that wakes the last watch, and the second ends after that watch has written its bookmark.
    await new Promise<void>(queueWake);
    await new Promise<void>(queueWake);
  }
}
