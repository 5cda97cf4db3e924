/**
 * This file implements the hub, the add-on's aggregated API server. One hub runs next to each API server, and listens
 * on the loopback interface. It accepts only the API servers' front proxy client certificate, so every request has
 * already been authenticated and authorized when it arrives.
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
  /** The listening socket whose connections the hub serves. The caller owns it. */
  readonly listener: Server;
  /**
   * The hub's serving certificate and key, and the CA for client certificates, all in PEM. The CA must sign only front
   * proxy certificates.
   */
  readonly tls: { readonly cert: string; readonly key: string; readonly ca: string };
  /**
   * The name of the user that `access` authenticates as. Only this user may relay requests for a child cluster from one
   * hub to another.
   */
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

/**
 * Matches `/sockets/CLUSTER`, optionally followed by `/proxy/…` and a path to request from that child cluster.
 * Percent-escapes and empty segments are not allowed before that path, so the extracted cluster name is the one that
 * the API server authorized.
 */
const socketRoute = /^\/sockets\/([a-z0-9-]+)(?:\/proxy\/([a-z]+)(?:\/|(?=\?|$))(.*))?$/;
/**
 * Matches `..` segments in a path. The API server should already have resolved them, but one that got through could
 * direct a relayed request, which has the hub's permissions, to another path.
 */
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

  // The keep-alive timeout is disabled, because the API server closes idle connections itself.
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
