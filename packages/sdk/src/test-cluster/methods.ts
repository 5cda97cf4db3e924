/** Builds the `Cluster` object that `startCluster` returns, with the methods that a test calls. */
import { randomBytes } from 'node:crypto';
import { type ApiClient, type ApiClientOptions, createApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { throwExplained } from '@flotilla/api-client/rest';
import type { Cluster, TestNamespace } from './api.ts';
import { withoutOptions } from './arguments.ts';
import type { FailoverRequest } from './failover.ts';
import { createOperators } from './operators.ts';
import { pause } from './polling.ts';
import { ifFound, namespaces, serviceAccounts } from './requests.ts';
import { createScope } from './scope.ts';
import { nodeKiller, refuseFaults } from './simulated-faults.ts';

/**
 * The connection to wherever a test cluster runs: a worker thread for simulated pods, or a separate process for real
 * pods or a replicated cluster.
 */
export interface ClusterHost extends Pick<Cluster, 'kubeconfig' | 'snapshot' | 'restore'> {
  /** The API server's address and the administrator's credentials. */
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  /** Sends a `leader`, `kill` or `restart` request to the cluster. It is absent unless the cluster is replicated. */
  readonly failover?: ((request: FailoverRequest) => Promise<string>) | undefined;
  end(): Promise<void>;
}

type PlainMethod = 'namespace' | 'runOperator' | 'failNode' | 'snapshot' | 'restore' | 'leader' | 'kill' | 'restart';

const pollMs = 10;

export function buildClusterHandle(host: ClusterHost, pods: 'simulated' | 'real'): Cluster {
  const { access, kubeconfig, snapshot, restore, failover = refuseFailover, end } = host;
  // Without a timeout, the cluster's own calls have no timer that a test's fake clock could fire.
  const admin = createApiClient({ ...access, transport: 'rest', timeoutMs: Infinity });
  const client = createTestClient(access);
  const scope = createScope(admin, 'default', pods);
  // The administrator's certificate is left out because it would take precedence over the token.
  const tls = access.tls && { ca: access.tls.ca, serverName: access.tls.serverName };
  const connectWith = (token: string): ApiClient => createTestClient({ server: access.server, tls, token });
  const operators = createOperators({ admin, apply: (...manifests) => scope.apply(...manifests), connectWith });
  let closing: Promise<void> | undefined;
  const closeAll = async (): Promise<void> => {
    try {
      await operators.close();
    } finally {
      client.close();
      admin.close();
      await end();
    }
  };
  const close = (): Promise<void> => (closing ??= closeAll());
  return {
    ...scope,
    server: access.server,
    kubeconfig,
    client,
    ...withoutOptions<Pick<Cluster, PlainMethod>>({
      namespace: (name) => makeNamespace(admin, name ?? `test-${randomBytes(4).toString('hex')}`, pods),
      runOperator: (operator) => operators.run(operator),
      failNode: pods === 'real' ? refuseFaults : nodeKiller(admin),
      snapshot: () => snapshot(),
      restore: (taken) => restore(taken),
      leader: (name) => failover({ type: 'leader', name }),
      kill: async (name) => void (await failover({ type: 'kill', name })),
      restart: async (name) => void (await failover({ type: 'restart', name })),
    }),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/**
 * Creates a client that reads and writes over REST, which works under a test's fake timers, and campaigns over gRPC, so
 * that its elections are fenced as in production.
 */
function createTestClient(access: ClusterHost['access']): ApiClient {
  const rest = createApiClient({ ...access, transport: 'rest', fieldManager: 'flotilla-test' });
  const grpc = createApiClient({ ...access, transport: 'grpc' });
  const { elections } = grpc.transport;
  return {
    ...rest,
    transport: { ...rest.transport, ...(elections && { elections }) },
    close() {
      rest.close();
      grpc.close();
    },
  };
}

function refuseFailover({ type }: FailoverRequest): Promise<never> {
  const text = `${type}() needs a cluster that has replicas: use startCluster({ replicated: true })`;
  return Promise.reject(new OperatingError('NOT_SUPPORTED', text));
}

async function makeNamespace(client: ApiClient, name: string, pods: 'simulated' | 'real'): Promise<TestNamespace> {
  const all = client.resource(namespaces);
  await all.create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }).catch(throwExplained);
  // Pods are rejected until the namespace has its default ServiceAccount.
  while (!(await ifFound(client.resource(serviceAccounts).get({ namespace: name, name: 'default' }))))
    await pause(pollMs);
  const remove = async (): Promise<void> => {
    await ifFound(all.delete({ name }));
    while (await ifFound(all.get({ name }))) await pause(pollMs);
  };
  return { ...createScope(client, name, pods), delete: remove, [Symbol.asyncDispose]: remove };
}
