/**
 * Lets `flotilla chaos` cut a store member off from its peers. The request is a signal, so the kernel accepts it only
 * from the member's own user, and no port can carry it. Each signal has a short effect, and the sender repeats it. The
 * partition therefore ends by itself if the sender is killed or suspended.
 */
import type { Clock, Logger } from '@flotilla/base';

export const partitionRequest = { signal: 'SIGUSR2', durationMs: 2000 } as const;

export function listenForPartitions(clock: Clock, logger: Logger): { isCutOff: () => boolean; close(): void } {
  let endMs = -Infinity;
  const isCutOff = (): boolean => clock.monotonicMs() < endMs;
  const extend = (): void => {
    if (!isCutOff()) logger.warn('dropping all peer traffic on request', partitionRequest);
    endMs = clock.monotonicMs() + partitionRequest.durationMs;
  };
  process.on(partitionRequest.signal, extend);
  return { isCutOff, close: () => void process.off(partitionRequest.signal, extend) };
}
