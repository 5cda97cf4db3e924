/**
 * Rate-limits warnings about problems that any client can trigger, because unlimited warnings could fill the disk. The
 * number of suppressed warnings is logged with the first warning of the next minute.
 */
import type { Clock } from '../time/clock.ts';
import type { LogFields, Logger } from './logger.ts';

const minuteMs = 60_000;
const perMinute = 60;

export type Warn = (message: string, fields: LogFields) => void;

export function limitedWarnings(logger: Logger, clock: Clock): Warn {
  let sinceMs = -Infinity;
  let count = 0;
  return (message, fields) => {
    const nowMs = clock.monotonicMs();
    if (nowMs - sinceMs >= minuteMs) {
      if (count > perMinute) logger.warn('warnings were suppressed', { count: count - perMinute });
      sinceMs = nowMs;
      count = 0;
    }
    count++;
    if (count <= perMinute) logger.warn(message, fields);
  };
}
