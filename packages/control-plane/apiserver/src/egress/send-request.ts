/**
 * Sends an HTTP request over a connection pool, and retries it if the server closed the idle connection just as it was
 * reused.
 */
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { errorCodeOf, limitInterimResponses } from '@flotilla/base';

export interface Answered {
  readonly response: IncomingMessage;
  /** The raw connection. Set only if the server upgraded the protocol (101 Switching Protocols). */
  readonly connection?: Duplex;
}

/**
 * Sends a request and returns the response. Like Go's client, it retries a safe request without a body if a reused
 * connection closes before the response. Each retry consumes one idle connection, which limits the number of retries.
 * @param open creates the request. It is called once for each attempt.
 * @param writeBody writes the body of the first attempt and ends the request. Default: sends no body.
 */
export async function sendRequest(
  open: () => ClientRequest,
  writeBody: (call: ClientRequest) => void = (call) => void call.end(),
): Promise<Answered> {
  const call = limitInterimResponses(open());
  try {
    return await new Promise((resolve, reject) => {
      call.on('error', reject);
      call.once('response', (response) => resolve({ response }));
      call.once('upgrade', (response, connection, head) => {
        if (head.length > 0) connection.unshift(head);
        resolve({ response, connection });
      });
      writeBody(call);
    });
  } catch (error) {
    const wasStale = call.reusedSocket && ['ECONNRESET', 'EPIPE'].includes(errorCodeOf(error) ?? '');
    if (wasStale && isReplayable(call)) return sendRequest(open);
    throw error;
  }
}

/**
 * Returns true if a request can safely be sent again. An upgrade request cannot, because a WebSocket GET may already
 * have started a command.
 */
function isReplayable(call: ClientRequest): boolean {
  const hasBody = call.hasHeader('transfer-encoding') || Number(call.getHeader('content-length') ?? 0) > 0;
  return (
    ['GET', 'HEAD', 'OPTIONS'].includes(call.method) && call.writableEnded && !hasBody && !call.hasHeader('upgrade')
  );
}
