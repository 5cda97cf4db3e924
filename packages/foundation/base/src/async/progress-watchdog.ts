/**
 * Lets a worker thread detect whether the main thread is still making progress. A worker that renews a lease on behalf
 * of its process must stop when the process hangs. Otherwise the hung process would keep the lease and never be
 * replaced.
 *
 * The worker sends a probe, and the main thread responds in its next event loop iteration. No timer runs between
 * probes.
 */
import type { MessagePort } from 'node:worker_threads';
import type { Clock } from '../time/clock.ts';

/** The time for which the main thread's event loop must be blocked before the process is considered hung. */
export const hungAfterMs = 60_000;
/** The time within which the main thread must respond to a probe. If it takes longer, it is reported as busy. */
const busyAfterMs = 50;

type Progress = 'responsive' | 'busy' | 'hung';

/**
 * Starts responding to progress probes. Call this on the main thread, and transfer the returned port to the worker. The
 * port does not keep the process alive.
 */
export function answerProgressProbes(): MessagePort {
  const { port1: own, port2: forWorker } = new MessageChannel();
  own.on('message', () => own.postMessage('turned'));
  own.unref();
  return forWorker;
}

/**
 * Monitors the main thread. Call this on the worker thread, with the port from `answerProgressProbes`.
 * @returns a function that probes the main thread and reports its state within 50 ms. A stall is measured from the
 *   first unanswered probe.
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
