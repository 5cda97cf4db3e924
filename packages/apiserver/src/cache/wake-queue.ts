/**
 * The watchers that have something to send, in order of arrival. A write to a socket is expensive whatever its size,
 * and one change may go to thousands of sockets. So each turn of the event loop wakes only some of the watchers.
 * Requests are served in between, and their changes join the batches of the watchers that still wait.
 */
import { createTurnQueue } from '@flotilla/base';

/** 16 writes take about a millisecond. */
export const queueWake = createTurnQueue({ leastPerTurn: 16, sharePerTurn: 1 / 8 });
