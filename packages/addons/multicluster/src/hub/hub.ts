/**
 * The hub: the aggregated API server of the add-on. One runs beside each API server, on the loopback. It accepts only the certificate
 * of the API servers' front proxy, so each request has been authenticated and authorized before it arrives.
 */
import { createServer } from 'node:https';
import type { Server } from 'node:net';
import { badRequest, unknownResource } from '@flotilla/api';
import { type Running, createTaskGroup, limitConnections, tlsHandshakeTimeoutMs } from '@flotilla/base';
import { createShadowApi } from '../apps/index.ts';
import { readJson, sendJson } from '../clusters/json-http.ts';
import { proxiesApi, proxiesRoot } from '../clusters/names.ts';
import { type Exchange, serveExchanges, visitorIn } from '../tunnel/http.ts';
import { registerChildCluster } from './registration.ts';
import { type SocketsOptions, startSockets } from './sockets.ts';

export interface HubOptions extends SocketsOptions {
  /** The caller owns it. */
  readonly listener: Server;
  /** PEM: the serving certificate, and a CA that signs nothing but front proxies. */
  readonly tls: { readonly cert: string; readonly key: string; readonly ca: string };
  /** The user of `access`. Only that may relay a visit. */
  readonly userName: string;
}

const resource = (name: string, kind: string, verbs: readonly string[]) => ({
  name,
  singularName: '',
  namespaced: false,
  kind,
  verbs,
});
const discovery = {
  kind: 'APIResourceList',
  apiVersion: 'v1',
  groupVersion: `${proxiesApi.group}/${proxiesApi.version}`,
  resources: [
    resource('registrations', 'Registration', ['create']),
    resource('sockets', 'Socket', ['get']),
    resource('sockets/proxy', 'Socket', ['create', 'delete', 'get', 'patch', 'update']),
  ],
};

/** It admits no escape and no empty segment before the child's path, so it finds the name that the API server authorized. */
const socketRoute = /^\/sockets\/([a-z0-9-]+)(?:\/proxy\/([a-z]+)(?:\/|(?=\?|$))(.*))?$/;
/** The API server has resolved these. One that slipped through would send a relay, with a hub's rights, to another path. */
const dotSegment = /^[^?]*\/(\.|%2e){2}([/?]|$)/i;

export function startHub(options: HubOptions): Running {
  const { listener, tls, userName, client, clock, logger } = options;
  const group = createTaskGroup();
  const sockets = startSockets(options, group);
  const shadow = createShadowApi({ client, clock });

  const handle = async (exchange: Exchange): Promise<void> => {
    const { request, response } = exchange;
    const { url = '', method, headersDistinct: headers } = request;
    if (url.startsWith('/apis/shadow/')) return shadow(request, response);
    if (!url.startsWith(proxiesRoot)) throw unknownResource();
    await sockets.waitForSync(group.signal);
    if (request.socket.destroyed) return;
    const route = url.slice(proxiesRoot.length);
    if (/^\/?(\?|$)/.test(route)) return sendJson(response, 200, discovery);
    if (/^\/registrations(\?|$)/.test(route) && method === 'POST')
      return sendJson(response, 201, await registerChildCluster(client, await readJson(request), group.signal));
    const [, cluster, mode, path] = socketRoute.exec(route) ?? [];
    if (cluster === undefined || dotSegment.test(route)) throw unknownResource();
    const caller = { user: headers['x-remote-user']?.[0] ?? '', groups: headers['x-remote-group'] ?? [] };
    if (mode === undefined) return sockets.accept(exchange, { cluster, user: caller.user });
    const isRelayed = mode === 'relayed' && caller.user === userName;
    if (mode !== 'direct' && !isRelayed)
      throw badRequest('only proxy/direct is served: an agent dials nothing but its API server');
    return sockets.visit(exchange, {
      cluster,
      path: `/${path}`,
      isRelayed,
      visitor: isRelayed ? visitorIn(request) : caller,
    });
  };

  // The API server closes idle connections.
  const server = createServer({
    ...tls,
    requestCert: true,
    handshakeTimeout: tlsHandshakeTimeoutMs,
    keepAliveTimeout: 0,
  });
  const connections = limitConnections(server, { name: 'multicluster hub', logger });
  server.on('secureConnection', (socket) => connections.trust(socket));
  serveExchanges(server, handle);
  listener.on('connection', (socket) => server.emit('connection', socket.setNoDelay()));
  return {
    stopped: group.stopped,
    async close() {
      await group.close();
      connections.destroyAll();
    },
  };
}
