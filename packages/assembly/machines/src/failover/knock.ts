/**
 * Tells a live process from a frozen one, and both from a dead machine, at almost no cost to the process. A knock opens
 * a TCP connection and ends it without sending anything. The kernel accepts the connection, but only the process closes
 * it. That needs no TLS handshake and no request, so even a starved process responds soon.
 */
import { createConnection } from 'node:net';

export interface Knock {
  /**
   * - `unanswered`: the machine has not responded, or nothing listens on the port.
   * - `accepted`: the kernel has accepted the connection, and the process has not reacted yet.
   * - `answered`: the process has closed the connection.
   */
  readonly state: 'unanswered' | 'accepted' | 'answered';
}

/** Starts a knock, whose state follows the connection until the signal is aborted. */
export function knock(target: { readonly host: string; readonly port: number }, signal: AbortSignal): Knock {
  const result: { state: Knock['state'] } = { state: 'unanswered' };
  const socket = createConnection({ ...target, signal });
  const onEnded = (): void => {
    if (result.state === 'accepted' && !signal.aborted) result.state = 'answered';
  };
  socket.once('connect', () => {
    result.state = 'accepted';
    socket.end();
  });
  socket.on('end', onEnded).on('error', onEnded).resume();
  return result;
}
