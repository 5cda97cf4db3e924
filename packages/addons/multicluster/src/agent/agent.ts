/**
 * The agent of a child. It follows the membership Secret, and is idle without one. Several may run; the one that holds a Lease in the
 * child works. So a child whose API server is down closes its tunnel, and the parent sees it as lost.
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
  /** An administrator's REST client of the child: visitors and helm can't write with a fence. The caller must close it. */
  readonly client: ApiClient;
  /** The server and credential of that client. A child in memory has none, and takes neither visits nor charts. */
  readonly access?: KubeconfigOptions;
  /** The candidate's name in leader election; unique per process. */
  readonly identity: string;
  /** Lets a sole replica hold a long lease: see `LeaderElectorOptions`. */
  readonly replication?: Replication | undefined;
}

/** Another agent takes over within the parent's grace period. */
const election = { name: 'clusternet-agent', ttlSeconds: 10 };
const restartMs = 5_000;

/** @throws OperatingError `INVALID_SERVER` */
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

  /** Returns when the cluster joins or leaves. */
  const runMembership = async (): Promise<void> => {
    const [membership, changed] = [current(), new AbortController()];
    const check = (): void => void (current()?.token === membership?.token || changed.abort());
    const unsubscribe = stored.onChange({ added: check, updated: check, deleted: check });
    const signal = AbortSignal.any([group.signal, changed.signal]);
    try {
      if (!membership) return await sleep(clock, Infinity, signal);
      const onStartedLeading = (term: { signal: AbortSignal }) => work(current() ?? membership, term.signal);
      await createLeaderElector({ ...election, client, identity, replication, onStartedLeading, clock, logger }).run(
        signal,
      );
    } catch (error) {
      // The agent shares a process with the child's control plane, which nothing that a parent sends may stop.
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
 * Returns the function that takes the connection of a visit; nothing listens on a port. Visits go to the child's API server and nowhere
 * else. Each impersonates its visitor, so none has the agent's own rights.
 */
function serveVisits(send: Send | undefined): (connection: Duplex) => void {
  const server = createServer();
  serveExchanges(server, async (exchange) => {
    if (!send) throw serviceUnavailable('this agent takes no visits');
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

/** Deletes what a former parent has deployed, and returns a line for each part. It takes the agents' Lease, so none puts anything back. */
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

/** A kubeconfig that names no file. @throws OperatingError `INVALID_KUBECONFIG` */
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
