/** Waits for a channel's connection attempt. */
import { startTimer } from '@flotilla/base';
import type { Channel } from './client.ts';

export interface ConnectLimits {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Connects, if not connected yet. Resolves with whether the target accepted or refused the connection within the
 * limits. A target that does neither is down, unreachable or not ready, and a call would wait for it.
 */
export function hasAnswered({ calls }: Channel, { timeoutMs, signal }: ConnectLimits): Promise<boolean> {
  return new Promise((resolve) => {
    const settle = (isAnswered: boolean): void => {
      timer.cancel();
      signal?.removeEventListener('abort', giveUp);
      resolve(isAnswered);
    };
    const giveUp = (): void => settle(false);
    const timer = startTimer(timeoutMs, giveUp);
    signal?.addEventListener('abort', giveUp, { once: true });
    if (signal?.aborted === true) return giveUp();
    calls.attempt(() => settle(true));
  });
}
