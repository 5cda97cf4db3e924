/**
 * Lets a worker thread find out whether the main thread still makes progress. A thread that renews a lease for its process must
 * stop when the process hangs, or nobody would ever replace that process.
 *
 * The worker sends a probe, which the main thread answers in its next turn of the event loop. No timer runs between probes.
 */
import type { MessagePort } from 'node:worker_threads';
import type { Clock } from '../time/clock.ts';

/** A process whose event loop has not turned for this long counts as hung. */
export const hungAfterMs = 60_000;
/** A main thread that needs longer than this to answer a probe counts as busy. */
const busyAfterMs = 50;

type Progress = 'responsive' | 'busy' | 'hung';

/** Call this on the main thread, and transfer the returned port to the worker. The port does not keep the process alive. */
export function answerProgressProbes(): MessagePort {
  const { port1: own, port2: forWorker } = new MessageChannel();
  own.on('message', () => own.postMessage('turned'));
  own.unref();
  return forWorker;
}

/**
 * Call this on the worker thread, with the port from `answerProgressProbes`.
 * @returns a function that reports the main thread's state within 50 ms. A stall counts from the first probe that is unanswered.
 */
export function watchProgress(port: Pick<MessagePort, 'on' | 'postMessage'>, clock: Clock): () => Promise<Progress> {
  let unansweredSinceMs: number | undefined;
  const waiting = new Set<() => void>();
  port.on('message', () => {
    unansweredSinceMs = undefined;
    for (const onAnswer of waiting) onAnswer();
  });
  return () =>
    new Promise((resolve) => {
      if (unansweredSinceMs === undefined) port.postMessage('probe');
      const sinceMs = (unansweredSinceMs ??= clock.monotonicMs());
      const report = (progress: Progress): void => {
        timer.cancel();
        waiting.delete(onAnswer);
        resolve(progress);
      };
      const onAnswer = (): void => report('responsive');
      const timer = clock.after(busyAfterMs, () =>
        report(clock.monotonicMs() - sinceMs < hungAfterMs ? 'busy' : 'hung'),
      );
      waiting.add(onAnswer);
    });
}
