/**
 * This file manages the tunnels that agents open to a hub, and routes visits, which are users' API requests for a child
 * cluster. A visit is sent through the child's tunnel, or relayed to the hub that has that tunnel.
 */
import { request as httpRequest } from 'node:http';
import { badRequest, forbidden, isTerminating, notFound, serviceUnavailable } from '@flotilla/api';
import {
  type ApiClient,
  type KubeconfigOptions,
  createInformer,
  createWorkQueue,
  runWorkers,
} from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, repeat, sleep } from '@flotilla/base';
import { type ClusterRegistrationRequest, managedClusters, registrationRequests } from '../clusters/kinds.ts';
import { childrenNamespace, proxiesApi, socketPath } from '../clusters/names.ts';
import {
  type ApiSender,
  type Exchange,
  type Send,
  type Visitor,
  apiSender,
  forwardToNextHop,
  impersonationHeaders,
  switchProtocols,
} from '../tunnel/http.ts';
import { type HubEnd, heartbeatMs, hubEnd, tunnelProtocol } from '../tunnel/tunnel.ts';
import { followHubs, publishPresence } from './presence.ts';

export interface SocketsOptions {
  readonly client: ApiClient;
  /** The address of the API server next to this hub, and the credential that all hubs share. */
  readonly access: KubeconfigOptions;
  /** This hub's identity. It must be unique among the hubs and stable across restarts. */
  readonly identity: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Visit {
  /** The name or ID of the child cluster that the request is for. */
  readonly cluster: string;
  readonly visitor: Visitor;
  /** The path and query string to request from the child's API server. */
  readonly path: string;
  /** True if another hub relayed this request. Such a request is not relayed again. */
  readonly isRelayed: boolean;
}

export interface Sockets {
  waitForSync(signal: AbortSignal): Promise<void>;
  /** Accepts a tunnel connection from a child's agent, and closes any previous tunnel of that child. */
  accept(exchange: Exchange, caller: { readonly cluster: string; readonly user: string }): void;
  visit(exchange: Exchange, visit: Visit): Promise<void>;
}

/**
 * The pause after each update of the hub's Lease. It limits the number of writes that a child can cause by
 * reconnecting.
 */
const publishPauseMs = 200;

const namesOf = (request: ClusterRegistrationRequest): readonly string[] =>
  request.status?.result === 'Approved' && !isTerminating(request)
    ? [request.spec.clusterName, request.spec.clusterId]
    : [];

/**
 * Starts accepting tunnels, sending heartbeats and renewing this hub's Lease. Everything stops when `group` is closed.
 */
export function startSockets({ client, access, identity, clock, logger }: SocketsOptions, group: TaskGroup): Sockets {
  const server = new URL(access.server).host;
  const hubs = followHubs(client, { group, clock, logger });
  const requests = createInformer(client, registrationRequests, { indexers: { names: namesOf }, clock, logger });
  const namespaceOf = (cluster: string) => requests.byIndex('names', cluster)[0]?.status?.dedicatedNamespace;
  /** The open tunnels, keyed by the child's dedicated namespace, which is never reused for another child. */
  const tunnels = new Map<string, HubEnd>();
  const peers = new Map<string, ApiSender>();
  const publications = createWorkQueue({ clock });
  const changed = (): void => publications.add('presence');

  requests.onChange({ deleted: ({ status }) => tunnels.get(status?.dedicatedNamespace ?? '')?.close() });
  requests.start(group);
  const publish = async (_: string, signal: AbortSignal): Promise<void> => {
    const children = new Set([...tunnels].flatMap(([namespace, tunnel]) => (tunnel.isResponsive ? namespace : [])));
    await publishPresence(client, { server, children }, { identity, clock, signal });
    await sleep(clock, publishPauseMs, signal);
  };
  group.run('presence', (signal) => runWorkers(publications, { workers: 1, reconcile: publish, signal, logger }));
  group.run('heartbeats', async (signal) => {
    const round = (): void => {
      const servers = hubs.servers();
      for (const tunnel of tunnels.values()) tunnel.beat(servers);
      changed();
    };
    await repeat(round, { clock, signal, periodMs: heartbeatMs });
    for (const part of [publications, ...tunnels.values(), ...peers.values()]) part.close();
  });

  const senderTo = (peer: string): Send => {
    const sender = peers.get(peer) ?? apiSender({ ...access, server: `https://${peer}` });
    peers.set(peer, sender);
    return sender.send;
  };

  return {
    waitForSync: (signal) => requests.waitForSync(signal),
    accept(exchange, { cluster, user }) {
      const namespace = namespaceOf(cluster);
      if (namespace === undefined || user !== `system:serviceaccount:${childrenNamespace}:${namespace}`)
        throw forbidden(
          { ...proxiesApi, resource: 'sockets' },
          cluster,
          "only a child's own agent may open its tunnel",
        );
      if (exchange.upgrade !== tunnelProtocol) throw badRequest(`expected an upgrade to ${tunnelProtocol}`);
      tunnels.get(namespace)?.close();
      const tunnel = hubEnd(switchProtocols(exchange, { upgrade: tunnelProtocol }), () => {
        if (tunnels.get(namespace) === tunnel) tunnels.delete(namespace);
        changed();
      });
      tunnels.set(namespace, tunnel);
      changed();
    },
    async visit(exchange, { cluster, visitor, path, isRelayed }) {
      const namespace = namespaceOf(cluster);
      if (namespace === undefined)
        throw notFound({ group: managedClusters.group, resource: managedClusters.plural }, cluster);
      const [tunnel, name, headers] = [tunnels.get(namespace), `cluster ${cluster}`, impersonationHeaders(visitor)];
      const peer = hubs.alive().find((hub) => hub.server !== server && hub.children.has(namespace));
      if (peer && !isRelayed && !tunnel?.isResponsive) {
        const relayed = `${socketPath(cluster)}/proxy/relayed${path}`;
        return forwardToNextHop(exchange, { name, headers, path: relayed, send: senderTo(peer.server) });
      }
      if (!tunnel) throw serviceUnavailable(`the agent of ${name} is not connected`);
      const connection = tunnel.open();
      exchange.response.once('close', () => connection.destroy());
      const send: Send = (options) => httpRequest({ ...options, createConnection: () => connection });
      return forwardToNextHop(exchange, { name, headers, path, send });
    },
  };
}
