/** Sends a request over a connection pool. A server may close an idle connection just as it is reused. */
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { errorCodeOf, limitInterimResponses } from '@flotilla/base';

export interface Answered {
  readonly response: IncomingMessage;
  /** The connection to the other server, when that server changes the protocol. */
  readonly connection?: Duplex;
}

/**
 * Like Go's client, retries a safe request without a body if a reused connection closes before the response. Each retry uses up
 * an idle connection, so there are few.
 * @param open creates the request, once for each attempt
 * @param writeBody ends the first attempt. Default: without a body.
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

/** An upgrade is not: a WebSocket's GET may have started a command. */
function isReplayable(call: ClientRequest): boolean {
  const hasBody = call.hasHeader('transfer-encoding') || Number(call.getHeader('content-length') ?? 0) > 0;
  return (
    ['GET', 'HEAD', 'OPTIONS'].includes(call.method) && call.writableEnded && !hasBody && !call.hasHeader('upgrade')
  );
}
