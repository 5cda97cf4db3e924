/**
 * The watchers that have something to send, in order of arrival. A write to a socket is expensive whatever its size,
 * and one change may go to thousands of sockets. So each turn of the event loop wakes only some of the watchers.
 * Requests are served in between, and their changes join the batches of the watchers that still wait.
 *
 * The servers of a process share this queue on purpose: it divides the turns of their one event loop, and reads no clock. It holds
 * at most one entry for each watcher, each wait for bookmarks and `shared-frames.ts`. Events stay in the watchers' own bounded queues.
 */
import { atTurnEnd } from '@flotilla/base';

/** So many writes take about a millisecond. */
const leastPerTurn = 16;
/** A long queue moves faster, so that a server whose turns are slow still reaches every watcher soon. */
const sharePerTurn = 1 / 8;

const waiting: (() => void)[] = [];

/** Calls back at the end of a turn, after all that were queued before. */
export function queueWake(wake: () => void): void {
  if (waiting.push(wake) === 1) atTurnEnd(wakeSome);
}

function wakeSome(): void {
  const due = waiting.splice(0, Math.max(leastPerTurn, waiting.length * sharePerTurn));
  if (waiting.length > 0) atTurnEnd(wakeSome);
  for (const wake of due) wake();
}
