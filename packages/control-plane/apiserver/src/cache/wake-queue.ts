/**
 * A FIFO queue of the watchers that have events to send. A socket write is expensive regardless of its size, and one
 * change may go to thousands of sockets. So each event loop iteration wakes only some of the watchers. Requests are
 * served in between, and their changes are added to the batches of the watchers that are still queued.
 *
 * All API servers in a process deliberately share this queue, because it schedules their common event loop and uses no
 * clock. It holds at most one entry for each watcher, one for each pending wait for bookmarks, and one for
 * `shared-frames.ts`. The events themselves stay in each watcher's bounded queue.
 */
import { atTurnEnd } from '@flotilla/base';

/**
 * Minimum number of watchers that are woken in one event loop iteration. This many socket writes take about a
 * millisecond.
 */
const leastPerTurn = 16;
/**
 * The fraction of the queue that is woken in one event loop iteration. A long queue therefore drains faster, so that
 * even a busy server reaches every watcher soon.
 */
const sharePerTurn = 1 / 8;

const waiting: (() => void)[] = [];

/** Queues a callback. Callbacks run in FIFO order, at the end of this or a later event loop iteration. */
export function queueWake(wake: () => void): void {
  if (waiting.push(wake) === 1) atTurnEnd(wakeSome);
}

function wakeSome(): void {
  const due = waiting.splice(0, Math.max(leastPerTurn, waiting.length * sharePerTurn));
  if (waiting.length > 0) atTurnEnd(wakeSome);
  for (const wake of due) wake();
}
