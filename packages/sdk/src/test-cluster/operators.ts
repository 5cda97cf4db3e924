/**
 * Runs operators in the test's process, as the ServiceAccount of their manifests. A TCP proxy takes the place of the
 * Service, and spreads the API server's connections over the replicas that serve webhooks.
 */
import { once } from 'node:events';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';
import type { KubeObject } from '@flotilla/api';
import { type ApiClient, isAlreadyExists, isNotFound, withFaults } from '@flotilla/api-client';
import { type ControllerDefinition, operatorManifests, runController } from '@flotilla/api-client/controller';
import { throwExplained } from '@flotilla/api-client/rest';
import { OperatingError, joinSockets } from '@flotilla/base';
import type { OperatorReplica, Scope } from './api.ts';
import { trackDenials } from './denials.ts';
import { pollUntil } from './polling.ts';
import { namespaces as namespaceKind, serviceAccounts } from './requests.ts';

interface OperatorHost {
  readonly admin: ApiClient;
  readonly apply: Scope['apply'];
  readonly connectWith: (token: string) => ApiClient;
}

interface WebhookProxy {
  readonly url: string;
  /** The ports of the replicas that are ready. */
  readonly backends: Set<number>;
  close(): void;
}

export interface Operators {
  run<T extends KubeObject>(operator: ControllerDefinition<T>): Promise<OperatorReplica>;
  /** Stops all replicas, and rejects as the first `stop` that fails. */
  close(): Promise<void>;
}

const leases = { group: 'coordination.k8s.io', version: 'v1', kind: 'Lease', plural: 'leases', namespaced: true };

export function createOperators(host: OperatorHost): Operators {
  const proxies = new Map<string, Promise<WebhookProxy>>();
  const running = new Set<OperatorReplica>();
  return {
    async run(definition) {
      const { name, namespace, namespaces = namespace ? [namespace] : [] } = definition;
      const { leaseNamespace = namespaces[0] ?? 'default' } = definition;
      const operator = { ...definition, leaseNamespace };
      const key = `${leaseNamespace}/${name}`;
      const starting = proxies.get(key) ?? startProxy();
      proxies.set(key, starting);
      const proxy = await starting;
      const manifests = operatorManifests(operator, { image: name, webhookUrl: proxy.url });
      for (const one of new Set([leaseNamespace, ...namespaces])) await ensureNamespace(host.admin, one);
      await host.apply(...manifests.filter(({ kind }) => kind !== 'Deployment' && kind !== 'Namespace'));
      const client = await connectAsAccount(host, { namespace: leaseNamespace, name });
      const { ready, ...started } = startReplica(operator, { own: client, proxy, admin: host.admin });
      const replica: OperatorReplica = { ...started, stop: () => (running.delete(replica), started.stop()) };
      running.add(replica);
      await ready.catch(async (error: unknown) => {
        await replica.stop();
        throw error;
      });
      return replica;
    },
    async close() {
      const outcomes = await Promise.allSettled([...running].map((replica) => replica.stop()));
      for (const proxy of proxies.values()) (await proxy).close();
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    },
  };
}

/** An apply would remove the labels that the test has applied to an existing namespace. */
async function ensureNamespace(admin: ApiClient, name: string): Promise<void> {
  await admin
    .resource(namespaceKind)
    .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } })
    .catch((error: unknown) => isAlreadyExists(error) || throwExplained(error));
}

/** Returns a client of the ServiceAccount, once the authorizer has seen its roles. */
async function connectAsAccount(host: OperatorHost, account: { readonly namespace: string; readonly name: string }) {
  const spec = { expirationSeconds: 86_400 };
  const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata: account, spec };
  const tokens = host.admin.resource(serviceAccounts).subresource('token');
  const answer = await tokens.create(account, request).catch(throwExplained);
  const client = host.connectWith((answer as { status: { token: string } }).status.token);
  const mayRead = (): Promise<boolean> =>
    client
      .resource(leases)
      .get(account)
      .then(() => true, isNotFound);
  await pollUntil(`${account.name} may read its Lease`, mayRead);
  return client;
}

interface ReplicaHost extends Pick<OperatorHost, 'admin'> {
  /** The client of the ServiceAccount. */
  readonly own: ApiClient;
  readonly proxy: WebhookProxy;
}

function startReplica<T extends KubeObject>(operator: ControllerDefinition<T>, { own, proxy, admin }: ReplicaHost) {
  const denials = trackDenials(admin);
  const { client, clock, ...faults } = withFaults(own, denials.record);
  const endings = new Set<() => void>();
  const tracked =
    <A extends readonly unknown[]>(start: (...options: A) => () => void) =>
    (...options: A): (() => void) => {
      const end = start(...options);
      endings.add(end);
      return end;
    };
  let port: number | undefined;
  const onReady = (listening: number): void => {
    proxy.backends.add((port = listening));
    operator.webhooks?.onReady?.(listening);
  };
  const stopping = new AbortController();
  const { identity = `${operator.name}-${process.hrtime.bigint().toString(36)}` } = operator;
  const webhooks = { ...operator.webhooks, host: '127.0.0.1', port: 0, onReady };
  const signal = AbortSignal.any([stopping.signal, ...(operator.signal ? [operator.signal] : [])]);
  const replica = { identity, client, clock, webhooks, signal };
  let hasEnded = false;
  const ended = Promise.allSettled([
    runController({ endpoints: false, ...operator, ...replica }).finally(() => {
      hasEnded = true;
      proxy.backends.delete(port ?? 0);
      own.close();
    }),
  ]);
  const hasWebhooks = Boolean(operator.validate ?? operator.mutate ?? operator.convert);
  return {
    identity,
    failCalls: tracked(faults.failCalls),
    hangCalls: tracked(faults.hangCalls),
    cutOff: tracked(faults.cutOff),
    pause: tracked(faults.pause),
    ready: pollUntil(`${operator.name} serves its webhooks`, () => hasEnded || !hasWebhooks || port !== undefined),
    async stop(): Promise<void> {
      proxy.backends.delete(port ?? 0);
      stopping.abort();
      for (const end of endings) end();
      const [outcome] = await ended;
      if (outcome.status === 'rejected') throw outcome.reason;
      const messages = await denials.list();
      if (messages.length === 0) return;
      const lines = [`the roles of ${operator.name} lack a rule; add it to "permissions":`, ...messages];
      throw new OperatingError('MISSING_PERMISSION', lines.join('\n  '));
    },
  };
}

async function startProxy(): Promise<WebhookProxy> {
  const backends = new Set<number>();
  const sockets = new Set<Socket>();
  let connections = 0;
  const server = createServer((socket) => {
    const port = [...backends][connections++ % backends.size];
    if (port === undefined) return void socket.destroy();
    sockets.add(socket.once('close', () => sockets.delete(socket)));
    joinSockets(socket, connect(port, '127.0.0.1'));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return {
    url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    backends,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
