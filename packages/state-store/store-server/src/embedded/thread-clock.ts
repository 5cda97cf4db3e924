/**
 * A clock for members that share their thread with a program. Its monotonic time stands still while that program blocks
 * the thread. All members were blocked alike, so none may conclude afterwards that another has failed.
 */
import { type Clock, type Timer, systemClock } from '@flotilla/base';

const lookPeriodMs = 50;
/** The most time that counts between two looks at the clock. */
const longestGapMs = 2 * lookPeriodMs;

export function startThreadClock(): Clock & Timer {
  let [seenMs, blockedMs] = [systemClock.monotonicMs(), 0];
  const monotonicMs = (): number => {
    const nowMs = systemClock.monotonicMs();
    blockedMs += Math.max(0, nowMs - seenMs - longestGapMs);
    seenMs = nowMs;
    return nowMs - blockedMs;
  };
  const looking = systemClock.every(lookPeriodMs, monotonicMs, { unref: true });
  return {
    ...systemClock,
    monotonicMs,
    after(delayMs, callback, options) {
      const dueMs = monotonicMs() + delayMs;
      const fire = (): void => {
        const leftMs = dueMs - monotonicMs();
        if (leftMs < 1) callback();
        else timer = systemClock.after(leftMs, fire, options);
      };
      let timer = systemClock.after(delayMs, fire, options);
      return { cancel: () => timer.cancel() };
    },
    cancel: () => looking.cancel(),
  };
}
