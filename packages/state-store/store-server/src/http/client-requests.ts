/**
 * Dispatches a member's HTTP/1.1 client requests to the JSON gateway, its WebSockets, and the health and metrics
 * endpoints.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { type Logger, limitedWarnings, systemClock } from '@flotilla/base';
import { type UpgradeListener, asksForWebSocket } from '@flotilla/wire';
import { HttpExchange } from '../gateway/exchange.ts';
import { type Gateway, isGatewayPath, maxJsonBytes } from '../gateway/gateway.ts';
import { createWebSockets } from '../gateway/web-sockets.ts';
import type { Access, Rejection } from './access.ts';

export interface ClientRequestsOptions {
  readonly access: Access;
  /** Undefined if the gateway is disabled. */
  readonly gateway: Gateway | undefined;
  /** Maximum size of a request message in bytes, measured in its protobuf encoding. */
  readonly maxMessageBytes: number;
  /** Handles all requests that are not for the JSON gateway. */
  readonly routes: RequestListener;
  readonly logger: Logger;
}

export interface ClientRequests {
  readonly onRequest: RequestListener;
  readonly onUpgrade: UpgradeListener;
}

export function clientRequests(options: ClientRequestsOptions): ClientRequests {
  const { access, gateway, maxMessageBytes, routes, logger } = options;
  const webSockets = gateway && createWebSockets({ maxTextBytes: maxJsonBytes(maxMessageBytes), answer: gateway });

  const warn = limitedWarnings(logger, systemClock);
  const rejected = (request: IncomingMessage, response: ServerResponse, { status, text }: Rejection): void => {
    warn('rejected an HTTP request', { host: request.headers.host, path: request.url, status });
    response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8', connection: 'close' }).end(text);
  };
  const onRequest = (request: IncomingMessage, response: ServerResponse & { req: IncomingMessage }): void => {
    const rejection = access.rejectionOf(request);
    if (rejection) return rejected(request, response, rejection);
    access.allowOrigin(request, response);
    if (request.method === 'OPTIONS') response.writeHead(200).end();
    else if (gateway && isGatewayPath(request.url)) gateway(new HttpExchange(request, response));
    else routes(request, response);
  };
  return {
    onRequest,
    onUpgrade(request, socket, head) {
      if (!webSockets) return false;
      if (!asksForWebSocket(request) || !isGatewayPath(request.url) || access.rejectionOf(request)) return false;
      socket.on('error', () => socket.destroy());
      webSockets(request, socket, head);
      return true;
    },
  };
}
