/** Refuses a protocol upgrade with a plain HTTP answer. */
import { type IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

export interface Upgrade {
  readonly request: IncomingMessage;
  readonly socket: Duplex;
}

/** The answer, whose head is sent; the connection ends with it. */
export function beginRefusal(
  { request, socket }: Upgrade,
  code: number,
  headers: Readonly<Record<string, string | number | string[]>>,
): ServerResponse {
  const refusal = new ServerResponse(request);
  refusal.assignSocket(socket as Socket);
  refusal.writeHead(code, { ...headers, connection: 'close' });
  return refusal;
}
