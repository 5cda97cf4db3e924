import { type Clock, type Logger, type Running, createTaskGroup, errorMessageOf, sleep } from '@flotilla/base';

interface Period {
  /** Completes "failed to …" in the log. */
  readonly task: string;
  readonly periodMs: number;
  /** Default: one period. */
  readonly firstMs?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A component that runs `work` again and again. A failure is logged, unless it is the same as the one before. */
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
