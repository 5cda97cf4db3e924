/** Creates a member's two gRPC servers, one for clients and one for peers, and registers the services on them. */
import { ClientBudget, type Clock, readResourceLimits } from '@flotilla/base';
import {
  type Handlers,
  type RpcServer,
  type RpcServerOptions,
  type ServiceTable,
  authService,
  clusterService,
  createReflectionHandler,
  createRpcServer,
  electionService,
  healthService,
  kvService,
  leaseService,
  lockService,
  maintenanceService,
  reflectionServices,
  watchService,
} from '@flotilla/wire';
import {
  type Guards,
  clusterGuards,
  guardHandlers,
  kvGuards,
  leaseGuards,
  maintenanceGuards,
  reflectionGuards,
} from './services/auth-guard.ts';
import { HandlerMap } from './gateway/handler-map.ts';
import type { Member } from './member/member.ts';
import type { MemberEnvironment } from './member/environment.ts';
import type { StoreSettings } from './config/options.ts';
import { authHandlers } from './services/auth.ts';
import { countCalls } from './services/call-counts.ts';
import { checkClientVersion } from './services/client-version.ts';
import { clusterHandlers } from './services/cluster.ts';
import { electionHandlers } from './services/election.ts';
import { healthHandlers } from './services/health.ts';
import { kvHandlers } from './services/kv.ts';
import { rejectedByLearners } from './services/learner-rules.ts';
import { leaseHandlers } from './services/lease.ts';
import { createLoadShedder } from './services/load-shedding.ts';
import { localClient } from './services/local-client.ts';
import { lockHandlers } from './services/lock.ts';
import { maintenanceHandlers } from './services/maintenance.ts';
import { type Precondition, withPreconditions } from './services/preconditions.ts';
import { createElectionWait } from './services/require-leader.ts';
import { messageOverheadBytes, watchHandlers } from './services/watch.ts';
import { maxPeerMessageBytes, peerService } from './transport/peer-service.ts';

export interface Servers {
  readonly client: RpcServer;
  readonly peer: RpcServer;
}

const mebibyte = 1024 * 1024;
/** Milliseconds for which clients' requests are read before Raft's messages and timers get their turn. */
const readSliceMs = 25;

/**
 * Creates the bound on what all clients hold: a sixteenth of the process's memory limit, from 32 to 128 MiB, but room
 * for a few of the largest requests.
 */
export function createClientBudget(
  { maxRequestBytes }: StoreSettings,
  clock: Clock,
  limitBytes = readResourceLimits().memoryLimitBytes,
): ClientBudget {
  const shareBytes = Math.min(limitBytes / 16, 128 * mebibyte);
  return new ClientBudget({ maxBytes: Math.max(shareBytes, 32 * mebibyte, 4 * maxRequestBytes), clock });
}

export function createServers(
  { grpcServer, maxRequestBytes, clientConnections }: StoreSettings,
  { metrics, logger, clientBudget }: Pick<MemberEnvironment, 'metrics' | 'logger' | 'clientBudget'>,
): Servers {
  const onBug: RpcServerOptions['onBug'] = (path, error) => logger.error('a handler failed', { path, err: error });
  return {
    client: createRpcServer(grpcServer, {
      maxReceiveBytes: maxRequestBytes + messageOverheadBytes,
      ...clientConnections,
      budget: clientBudget,
      readSliceMs,
      onBug,
      onReceived: (bytes) => metrics.clientReceivedBytes.add(bytes),
      onSent: (bytes) => metrics.clientSentBytes.add(bytes),
      observe: (method) => countCalls(method, metrics),
    }),
    peer: createRpcServer(grpcServer, { maxReceiveBytes: maxPeerMessageBytes, onBug }),
  };
}

interface Serving {
  readonly member: Member;
  /** Aborted when the member begins to stop. */
  readonly stopping: AbortSignal;
  readonly environment: MemberEnvironment;
  readonly servers: Servers;
}

/** Registers all client services on the client server. Returns the same handlers for the JSON gateway. */
export function serveClients({ member, stopping, environment, servers }: Serving): HandlerMap {
  const mounted = new HandlerMap();
  const tables: ServiceTable[] = [];
  const waitForElection = createElectionWait(member, environment.clock);
  const checkMetadata: Precondition = (_request, context) => {
    checkClientVersion(context);
    return waitForElection(context);
  };
  const add = <T extends ServiceTable>(table: T, handlers: Handlers<T>, guards: Guards = {}): void => {
    const guarded = guardHandlers(member, { table, handlers, guards });
    const checked = withPreconditions({ table, handlers: guarded }, () => checkMetadata);
    const admitted = rejectedByLearners(member, { table, handlers: checked });
    servers.client.add(table, admitted);
    mounted.add(table, admitted);
    tables.push(table);
  };
  const shedder = createLoadShedder(member.proposals, environment.clock, () => servers.client.backlogMs?.() ?? 0);
  add(kvService, kvHandlers(member, shedder), kvGuards);
  servers.client.refuseEarly?.(kvService.Put, shedder.refusal);
  add(watchService, watchHandlers(member, environment.clock));
  add(leaseService, leaseHandlers(member, environment), leaseGuards);
  add(clusterService, clusterHandlers(member, environment), clusterGuards);
  add(maintenanceService, maintenanceHandlers(member), maintenanceGuards);
  add(authService, authHandlers(member));
  const clientOf = localClient(member, environment);
  add(lockService, lockHandlers(member, clientOf));
  add(electionService, electionHandlers(member, clientOf));
  add(healthService, healthHandlers(stopping));
  // gRPC server reflection bypasses the `add` helper above, which would also expose it to the JSON gateway and make
  // learners reject it. Reflection has no gateway route, and learners must serve it.
  const handlers = { ServerReflectionInfo: createReflectionHandler(tables) };
  for (const table of reflectionServices)
    servers.client.add(table, guardHandlers(member, { table, handlers, guards: reflectionGuards }));
  return mounted;
}

/** Registers the service that other members call on the peer server. */
export function servePeers({ peer }: Servers, handlers: Handlers<typeof peerService>): void {
  peer.add(peerService, handlers);
}
