/** Helpers for calling the store while its members are being stopped and started, when any call may fail. */
import { setTimeout as pause } from 'node:timers/promises';
import { RpcError } from '@flotilla/wire';

/** How long a client waits for a response, in milliseconds. */
export const callTimeoutMs = 3000;

/**
 * Makes one call and returns its response. Returns undefined after an RPC error, in which case the call may or may not
 * have taken effect.
 */
export async function attempt<T>(make: () => Promise<T> | undefined): Promise<T | undefined> {
  try {
    return await make();
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    await pause(30);
    return undefined;
  }
}

/** Retries a call until it returns a response. Rejects once `stopped` is aborted. */
export async function insistently<T>(make: () => Promise<T> | undefined, stopped: AbortSignal): Promise<T> {
  for (;;) {
    stopped.throwIfAborted();
    const answer = await attempt(make);
    if (answer !== undefined) return answer;
  }
}
