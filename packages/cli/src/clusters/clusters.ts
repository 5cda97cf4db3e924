/**
 * Implements the subcommands of `flotilla clusters`, which join child clusters to a parent cluster and deploy to them.
 */
import { hostname } from 'node:os';
import {
  type ApiClient,
  type KubeconfigOptions,
  loadKubeconfig,
  setAddons,
  unlessForbidden,
  waitForControllers,
} from '@flotilla/api-client';
import {
  OperatingError,
  createLogger,
  durationMs,
  errorCodeOf,
  errorMessageOf,
  isLoopbackAddress,
  shellWord,
  systemClock,
  textTable,
  within,
} from '@flotilla/base';
import { apiServers } from '@flotilla/machines/tokens';
import * as addon from '@flotilla/multicluster';
import { applyToClusters, deleteFromClusters } from '@flotilla/multicluster/apps';
import { readManifests } from '@flotilla/cluster/manifests';
import { ownCommand, pathWord } from '../cluster-choice/hints.ts';
import type { CommandWaits } from '../terminal/waits.ts';
import { withClient } from '../cluster-choice/with-client.ts';

export interface Session {
  readonly kubeconfig: string;
  readonly access: KubeconfigOptions;
  readonly client: ApiClient;
  readonly signal: AbortSignal;
  readonly waits?: CommandWaits | undefined;
  readonly say: (line: string) => void;
}

const identity = `${hostname()}_${process.pid}`;

export async function withSession(
  context: Omit<Session, 'access' | 'client'>,
  use: (session: Session) => Promise<void>,
): Promise<void> {
  const access = await loadKubeconfig(context.kubeconfig);
  await withClient(context.kubeconfig, (client) => use({ ...context, access, client }));
}

/**
 * Runs a step that polls the multicluster add-on. The step gets an infinite timeout, because `waitForControllers`
 * aborts it when the cluster makes no progress.
 */
function waitForAddon(
  { client, signal, waits }: Session,
  missing: string,
  step: (signal: AbortSignal, timeoutMs: number) => Promise<unknown>,
): Promise<unknown> {
  const context = { api: client, clock: systemClock, signal, waits };
  return waitForControllers(context, `${missing}: see \`flotilla status\``, (limited) => step(limited, Infinity));
}

async function isFlotilla({ access, signal }: Session): Promise<boolean> {
  return (await addon.readClusterVersion(access, signal)).k8sVersion?.includes('+flotilla') ?? false;
}

export interface InviteFlags {
  readonly ttl: string;
  readonly server?: readonly string[];
}

export async function invite(session: Session, { ttl, server }: InviteFlags): Promise<void> {
  const { client, access, say } = session;
  const ttlMs = durationMs(ttl) ?? 0;
  if (ttlMs < 1_000)
    throw new OperatingError('INVALID_OPTIONS', `--ttl: "${ttl}" is not a duration of at least 1s, like 24h`);
  if (!access.tls || !(await isFlotilla(session)))
    throw new OperatingError(
      'NOT_JOINABLE',
      'a parent must be a cluster created by `flotilla init` or `flotilla up`; a child may be any Kubernetes cluster',
    );
  await waitForAddon(session, 'the multicluster add-on has not started', (...limits) =>
    addon.enableParent(client, ...limits),
  );
  const { hostname: host, port } = new URL(access.server);
  const own = `${host}:${port || 443}`;
  // If the kubeconfig's address is not one of the API servers' own addresses, it goes through a load balancer or NAT,
  // and the child clusters must use that address too.
  const all = await apiServers(client);
  const servers = server ?? (all?.includes(own) ? all : [own]);
  say(
    `flotilla clusters join ${shellWord(await addon.createInvitation(client, { servers, authority: access.tls.ca, ttlMs }))}`,
  );
  process.stderr.write(
    `\nRun this in each child within ${ttl}, adding --name NAME. Keep it secret: any cluster that joins with it receives deployments.\n`,
  );
  if (!server && isLoopbackAddress(host))
    process.stderr.write(
      `Only clusters on this machine reach ${own}. For others, forward a port to it, and give that as --server.\n`,
    );
}

export async function list({ client, say }: Session): Promise<void> {
  const rows = (await addon.listChildren(client)).map((cluster) => {
    const { name, namespace = '', labels = {} } = cluster.metadata;
    const { k8sVersion = '', allocatable = {}, nodeStatistics: nodes } = cluster.status ?? {};
    const ready = addon.readyConditionOf(cluster)?.status;
    const state = addon.isLost(cluster) ? 'Lost' : ready === 'True' ? 'Ready' : (ready ?? 'Joining');
    const nodeCount = nodes ? `${nodes.readyNodes}/${nodes.readyNodes + nodes.notReadyNodes + nodes.unknownNodes}` : '';
    const own = Object.entries(labels).filter(([key]) => !Object.values(addon.clusterLabels).includes(key));
    const { cpu = '', memory = '' } = allocatable;
    return [name, state, k8sVersion, nodeCount, cpu, memory, namespace, own.map((pair) => pair.join('=')).join()];
  });
  if (rows.length === 0)
    return say(`No children. \`${ownCommand} clusters invite\` prints the command that joins a child cluster.`);
  say(textTable([['NAME', 'STATUS', 'VERSION', 'NODES', 'CPU', 'MEMORY', 'NAMESPACE', 'LABELS'], ...rows]));
}

export async function printKubeconfig({ client, access, say }: Session, name: string): Promise<void> {
  // Ignore a Forbidden error, because a user who may access one child cluster is not necessarily allowed to list all
  // children.
  await unlessForbidden(addon.findChild(client, name));
  const server = `${new URL(access.server).origin}${addon.socketPath(encodeURIComponent(name))}/proxy/direct`;
  say(JSON.stringify(addon.kubeconfigFor({ ...access, server }, name), undefined, 2));
}

export async function applyOrDeleteManifests(
  { client, say }: Session,
  verb: 'apply' | 'delete',
  { filename, namespace }: { readonly filename: readonly string[]; readonly namespace: string },
): Promise<void> {
  const objects = filename.flatMap((file) => readManifests(file)).map(({ object }) => object);
  await addon.checkParent(client);
  await (verb === 'apply' ? applyToClusters : deleteFromClusters)(client, objects, { namespace, report: say });
}

export async function remove(session: Session, name: string): Promise<void> {
  const { client, say } = session;
  await addon.checkParent(client);
  await waitForAddon(session, "the child's credential is not revoked", (...limits) =>
    addon.removeChild(client, name, ...limits),
  );
  say(`cluster ${name} is removed, and its credential is revoked. Its workloads keep running.`);
}

export interface JoinFlags {
  readonly name: string;
  readonly label?: readonly string[];
  readonly adminRole: string;
  readonly id?: string;
  readonly parentNamespace?: string;
}

export async function join(session: Session, invitation: string, flags: JoinFlags): Promise<void> {
  const { client, kubeconfig, say } = session;
  const { name, id, parentNamespace: namespace } = flags;
  const labels = Object.fromEntries((flags.label ?? []).map(labelOf));
  const adminRole = flags.adminRole === 'none' ? undefined : flags.adminRole;
  if (!/^[a-z0-9]([-a-z0-9]{0,28}[a-z0-9])?$/.test(name))
    throw new OperatingError(
      'INVALID_OPTIONS',
      `--name: "${name}" must be up to 30 lowercase letters, digits and inner hyphens`,
    );
  addon.parseInvitation(invitation);
  const runsAgent = await isFlotilla(session);
  // Enable the agent add-on before joining, so that an interruption cannot leave a joined child cluster without an
  // agent.
  if (runsAgent) await setAddons(client, [addon.agentAddon], 'enabled');
  const membership = await addon.joinParent(client, { invitation, name, labels, id, namespace, adminRole });
  if (runsAgent)
    await waitForAddon(session, 'the agent has not connected', (...limits) =>
      addon.untilConnected(membership, ...limits),
    );
  say(
    `This cluster has joined as ${name}. The parent's administrators access it with ${adminRole ? `the role ${adminRole}` : 'no role'}.`,
  );
  if (!runsAgent)
    say(`Now keep its agent running:\n\n${ownCommand} clusters agent --kubeconfig ${pathWord(kubeconfig)}`);
}

function labelOf(text: string): readonly [string, string] {
  const [, key, value = ''] = /^([^=]+)=(.*)$/.exec(text) ?? [];
  if (key === undefined) throw new OperatingError('INVALID_OPTIONS', `--label: "${text}" is not KEY=VALUE`);
  return [key, value];
}

const notJoined = () =>
  new OperatingError(
    'NOT_JOINED',
    'this cluster has no parent: `flotilla clusters join` joins one. If you meant another cluster, check KUBECONFIG',
  );

export async function agent({ client, access, signal }: Session): Promise<void> {
  if (!(await addon.readMembership(client))) throw notJoined();
  const running = addon.startAgent({
    client,
    access,
    identity,
    logger: createLogger({ component: 'clusternet-agent', level: 'info' }),
  });
  await within(running.stopped, { clock: systemClock, timeoutMs: Infinity, signal });
  await running.close();
}

export interface LeaveFlags {
  readonly removeWork?: boolean;
  readonly force?: boolean;
}

export async function leave(session: Session, { removeWork, force }: LeaveFlags): Promise<void> {
  const { client, access, signal, say } = session;
  const membership = await addon.readMembership(client);
  if (!membership && !removeWork) throw notJoined();
  if (membership && !force) {
    await addon.deregister(membership).catch((cause: unknown) => {
      throw new OperatingError(
        errorCodeOf(cause) ?? 'PARENT_UNREACHABLE',
        `${errorMessageOf(cause)}\n--force leaves without notifying the parent`,
        { cause },
      );
    });
  }
  await addon.forgetParent(client);
  if (await isFlotilla(session)) await setAddons(client, [addon.agentAddon], 'disabled');
  if (removeWork) (await addon.removeWork({ client, access, identity }, signal)).forEach((line) => say(line));
  say(
    `This cluster has left its parent. What was deployed ${removeWork ? 'is deleted' : 'keeps running; --remove-work deletes it'}.`,
  );
  if (membership && force)
    say(`To revoke its credential, run this in the parent: flotilla clusters remove ${shellWord(membership.name)}`);
}
