/** Provides `runPeriodically`, which components use to run a task at a fixed interval and to log its failures. */
import { type Clock, type Logger, type Running, createTaskGroup, errorMessageOf, sleep } from '@flotilla/base';

interface Period {
  /** The task as a verb phrase, such as "take a snapshot". Failures are logged as "failed to" followed by this text. */
  readonly task: string;
  readonly periodMs: number;
  /** The delay before the first run, in milliseconds. Default: `periodMs`. */
  readonly firstMs?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Starts a component that runs `work` periodically. A failure is logged unless it has the same message as the previous
 * run's failure.
 */
export function runPeriodically(
  { task, periodMs, firstMs = periodMs, clock, logger }: Period,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<Running> {
  const group = createTaskGroup();
  group.run(task, async (signal) => {
    let failure: string | undefined;
    for (await sleep(clock, firstMs, signal); !signal.aborted; await sleep(clock, periodMs, signal)) {
      const reason = await work(signal).then(() => undefined, errorMessageOf);
      if (reason !== undefined && reason !== failure && !signal.aborted) logger.warn(`failed to ${task}`, { reason });
      failure = reason;
    }
  });
  return Promise.resolve(group);
}
