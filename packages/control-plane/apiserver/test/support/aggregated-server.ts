/**
 * A minimal aggregated API server for tests. It serves the resource `things` in `example.com/v1` and records every
 * request that it receives.
 */
import type { Duplex } from 'node:stream';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { type Server, createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Authority } from './certificates.ts';

export interface AskedElsewhere {
  readonly method: string | undefined;
  readonly url: string | undefined;
  readonly headers: Readonly<Record<string, readonly string[] | undefined>>;
  /** The common name of the client certificate, if the front-proxy CA signed that certificate. */
  readonly proxy: string | undefined;
}

export interface AggregatedServer {
  readonly port: number;
  /** The server's serving certificate, in PEM. */
  readonly certificate: string;
  readonly asked: AskedElsewhere[];
  close(): Promise<void>;
}

export const root = '/apis/example.com/v1';
const type = { apiVersion: 'example.com/v1', kind: 'Thing' };
export const thing = { ...type, metadata: { name: 'a', resourceVersion: '1' } };

const verbs = ['get', 'list', 'watch', 'delete'];
const documents: Readonly<Record<string, unknown>> = {
  [root]: {
    kind: 'APIResourceList',
    apiVersion: 'v1',
    groupVersion: 'example.com/v1',
    resources: [
      { name: 'things', singularName: 'thing', namespaced: false, kind: 'Thing', verbs, shortNames: ['th'] },
      { name: 'things/console', singularName: '', namespaced: false, kind: 'Thing', verbs: ['get'] },
    ],
  },
  '/openapi/v3': { paths: { 'apis/example.com/v1': { serverRelativeURL: `/openapi/v3${root}?hash=A1` } } },
  [`/openapi/v3${root}`]: { openapi: '3.0.0', info: { title: 'things', version: '1' }, paths: {} },
  '/openapi/v2': {
    swagger: '2.0',
    info: { title: 'things', version: '1' },
    paths: {
      '/apis/': { get: {} },
      [`${root}/things`]: {
        get: {
          operationId: 'listThings',
          responses: { '200': { schema: { $ref: '#/definitions/com.example.Thing' } } },
        },
      },
    },
    definitions: {
      'com.example.Thing': { type: 'object', properties: { size: { type: 'integer' } } },
      'com.example.Unused': { type: 'object' },
    },
  },
  [`${root}/things`]: {
    ...type,
    kind: 'ThingList',
    metadata: { resourceVersion: '7' },
    items: [{ metadata: thing.metadata }],
  },
  [`${root}/things/a`]: thing,
};

/**
 * Starts the aggregated API server on loopback.
 * @param port the port to listen on; 0 picks a free port
 */
export async function startAggregatedServer(
  { server: certify }: Authority,
  proxyAuthority: string,
  port = 0,
): Promise<AggregatedServer> {
  const asked: AskedElsewhere[] = [];
  const note = (request: IncomingMessage): void => {
    const socket = request.socket as TLSSocket;
    const { CN } = (socket.getPeerCertificate().subject ?? {}) as { CN?: string };
    const { method, url, headersDistinct: headers } = request;
    asked.push({ method, url, headers, proxy: socket.authorized ? CN : undefined });
  };
  const answer = (request: IncomingMessage, response: ServerResponse): void => {
    note(request);
    const [path = '', query = ''] = (request.url ?? '').split('?');
    const document = documents[path];
    response.setHeader('content-type', 'application/json');
    if (path === `${root}/things/moved`) response.writeHead(307, { location: 'https://elsewhere.invalid/' }).end();
    else if (document === undefined) {
      const status = {
        kind: 'Status',
        apiVersion: 'v1',
        metadata: {},
        status: 'Failure',
        reason: 'NotFound',
        code: 404,
      };
      response.writeHead(404).end(JSON.stringify({ ...status, message: 'no such thing' }));
    } else if (query.includes('watch=true')) {
      // The response is not ended, so that the watch stays open until the client disconnects.
      response.write(`${JSON.stringify({ type: 'ADDED', object: thing })}\n`);
    } else response.end(JSON.stringify(document));
  };
  const identity = await certify([{ type: 'dns', value: 'things.default.svc' }]);
  const server: Server = createServer(
    { ...identity, ca: proxyAuthority, requestCert: true, rejectUnauthorized: false },
    answer,
  );
  const upgraded = new Set<Duplex>();
  server.on('upgrade', (request, socket) => {
    note(request);
    upgraded.add(socket);
    socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n');
    socket.pipe(socket);
  });
  await new Promise<void>((resolve) => {
    server.listen(port, '127.0.0.1', resolve);
  });
  return {
    port: (server.address() as AddressInfo).port,
    certificate: identity.cert,
    asked,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
        for (const socket of upgraded) socket.destroy();
      }),
  };
}
