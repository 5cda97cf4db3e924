/**
 * This file runs the multicluster agent in a child cluster. The agent watches the membership Secret, and is idle while
 * that Secret does not exist. Several agents may run, but only the one that holds a Lease in the child cluster is
 * active. If the child's API server is down, the agent therefore closes its tunnel, and the parent considers the child
 * lost.
 */
import { createServer } from 'node:http';
import type { Duplex } from 'node:stream';
import { secrets, serviceUnavailable, unauthorized } from '@flotilla/api';
import {
  type ApiClient,
  type KubeconfigOptions,
  type Replication,
  createInformer,
  createLeaderElector,
  buildKubeconfig,
} from '@flotilla/api-client';
import {
  OperatingError,
  type Running,
  createTaskGroup,
  errorMessageOf,
  silentLogger,
  sleep,
  systemClock,
} from '@flotilla/base';
import { removeDeployedWork, runDeployer } from '../apps/index.ts';
import { visitorPrefix } from '../clusters/names.ts';
import {
  type Membership,
  decodeMembershipFields,
  toMembership,
  membershipSecret,
  writeFields,
} from '../membership/membership.ts';
import { type Send, apiSender, forwardToNextHop, serveExchanges, visitorIn } from '../tunnel/http.ts';
import { type LinkOptions, createLink } from './link.ts';
import { runReporter } from './report.ts';

export interface AgentOptions extends Partial<Pick<LinkOptions, 'onProblem' | 'clock' | 'logger'>> {
  /**
   * A client of the child cluster with administrator rights. It must use the REST transport, because forwarded requests
   * and Helm cannot send fenced writes (writes that fail once the sender has lost leadership). The caller must close
   * it.
   */
  readonly client: ApiClient;
  /**
   * The server address and credential of `client`. An in-memory child cluster has none, and then supports neither
   * requests forwarded from the parent nor Helm charts.
   */
  readonly access?: KubeconfigOptions;
  /** This agent's identity in the leader election. It must be unique per process. */
  readonly identity: string;
  /**
   * Describes whether other agent replicas can exist, so that a sole replica can hold a long lease. See
   * `LeaderElectorOptions`.
   */
  readonly replication?: Replication | undefined;
}

/**
 * The agents' leader election. The TTL is short enough for another agent to take over before the parent cluster
 * considers this child lost.
 */
const election = { name: 'clusternet-agent', ttlSeconds: 10 };
const restartMs = 5_000;

/**
 * Starts the multicluster agent of a child cluster.
 * @throws OperatingError `INVALID_SERVER` if the server address in `access` is invalid
 */
export function startAgent(options: AgentOptions): Running {
  const { client, access, identity, replication, onProblem, clock = systemClock, logger = silentLogger } = options;
  const sender = access && apiSender(access);
  const onVisit = serveVisits(sender?.send);
  const group = createTaskGroup();
  const { namespace, name } = membershipSecret;
  const stored = createInformer(client, secrets, { namespace, fieldSelector: `metadata.name=${name}`, clock, logger });
  const current = () => toMembership(decodeMembershipFields(stored.list()[0]));

  const work = async (membership: Membership, term: AbortSignal): Promise<void> => {
    const parts = createTaskGroup();
    const common = { clock, logger, signal: AbortSignal.any([term, parts.signal]) };
    const onServers = (servers: readonly string[]) =>
      parts.run('server list', () => writeFields(client, { servers: servers.join() }));
    const { parent, run } = createLink({ ...common, membership, onVisit, onServers, onProblem });
    const both = { ...common, parent, child: client };
    parts.run('reporter', () => runReporter({ ...both, cluster: membership, access }));
    parts.run('deployer', () =>
      runDeployer({ ...both, namespace: membership.namespace, kubeconfig: () => kubeconfigFor(access) }),
    );
    await run();
    await parts.close();
    if (!term.aborted) await parts.stopped;
  };

  /**
   * If this cluster has joined a parent cluster, runs the leader election and the agent for that parent. Returns when
   * the cluster joins or leaves a parent.
   */
  const runMembership = async (): Promise<void> => {
    const [membership, changed] = [current(), new AbortController()];
    const check = (): void => void (current()?.token === membership?.token || changed.abort());
    const unsubscribe = stored.onChange({ added: check, updated: check, deleted: check });
    const signal = AbortSignal.any([group.signal, changed.signal]);
    try {
      if (!membership) return await sleep(clock, Infinity, signal);
      const onStartedLeading = (term: { signal: AbortSignal }) => work(current() ?? membership, term.signal);
      await createLeaderElector({
        ...election,
        client,
        identity,
        replication,
        endsTermOnExpiry: false,
        onStartedLeading,
        clock,
        logger,
      }).run(signal);
    } catch (error) {
      // The error is logged and not rethrown, because the agent shares a process with the child's control plane, and
      // nothing that a parent sends may crash that process.
      logger.error('the agent failed; restarting it', { reason: errorMessageOf(error) });
      await sleep(clock, restartMs, signal);
    } finally {
      unsubscribe();
    }
  };

  stored.start(group);
  group.run('multicluster agent', async (signal) => {
    while (!signal.aborted) await runMembership();
    sender?.close();
  });
  return group;
}

/**
 * Returns a handler for visits, which are connections on which the parent forwards users' API requests through the
 * tunnel. No port is opened. Requests are forwarded only to the child's API server. Each request impersonates the user
 * who sent it, so that it never runs with the agent's own permissions.
 */
function serveVisits(send: Send | undefined): (connection: Duplex) => void {
  const server = createServer();
  serveExchanges(server, async (exchange) => {
    if (!send) throw serviceUnavailable('this agent cannot forward requests to its cluster');
    const { user, groups } = visitorIn(exchange.request);
    if (user === '') throw unauthorized();
    const headers = {
      'impersonate-user': visitorPrefix + user,
      'impersonate-group': groups.map((group) => visitorPrefix + group),
    };
    await forwardToNextHop(exchange, {
      name: "the child's API server",
      send,
      path: exchange.request.url ?? '/',
      headers,
    });
  });
  return (connection) => server.emit('connection', connection);
}

/**
 * Deletes everything that a former parent deployed to this cluster, and returns one line of text for each deleted item.
 * It first acquires the agents' Lease, so that no agent recreates the objects.
 */
export async function removeWork(
  { client, access, identity }: AgentOptions,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const done = new AbortController();
  let removed: readonly string[] = [];
  const onStartedLeading = async (): Promise<void> => {
    removed = await removeDeployedWork({ child: client, kubeconfig: () => kubeconfigFor(access), signal });
    done.abort();
  };
  await createLeaderElector({ ...election, client, identity, onStartedLeading }).run(
    AbortSignal.any([signal, done.signal]),
  );
  signal.throwIfAborted();
  return removed;
}

/**
 * Returns a self-contained kubeconfig for `access`, with the certificates embedded instead of referenced as files.
 * @throws OperatingError `INVALID_KUBECONFIG` if `access` is missing or has no TLS settings
 */
export function kubeconfigFor(access: KubeconfigOptions | undefined, name = 'child'): object {
  if (!access?.tls)
    throw new OperatingError('INVALID_KUBECONFIG', 'there is no kubeconfig with a certificate authority');
  const { server, token, tls } = access;
  const credential = {
    ...(token && { token }),
    ...(tls.cert && tls.key && { 'client-certificate-data': btoa(tls.cert), 'client-key-data': btoa(tls.key) }),
  };
  return buildKubeconfig({
    clusterName: name,
    user: name,
    server,
    authority: tls.ca,
    tlsServerName: tls.serverName,
    credential,
  });
}
