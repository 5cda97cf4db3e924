/**
 * This file has the operations with which a child cluster's administrator joins and leaves a parent. Each operation can
 * safely be repeated after an interruption.
 */
import { createHmac, randomBytes, randomUUID } from 'node:crypto';
import { clusterRoleBindings, clusterRoles, isReason, namespaces, secrets } from '@flotilla/api';
import { type ApiClient, createApiClient, isUnreachable, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, isRecord, poll, systemClock } from '@flotilla/base';
import { managedClusters, readyConditionOf } from '../clusters/kinds.ts';
import { proxiesApi, systemNamespace, visitorPrefix } from '../clusters/names.ts';
import { type ParentAccess, accessAt, parseInvitation } from './invitation.ts';
import { type Membership, toMembership, membershipSecret, readFields, writeFields } from './membership.ts';

export interface JoinOptions {
  readonly invitation: string;
  readonly name: string;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  /** The child cluster's ID. Default: a random UUID. */
  readonly id?: string | undefined;
  /** The child's dedicated namespace in the parent. Default: chosen by the parent. */
  readonly namespace?: string | undefined;
  /**
   * The ClusterRole in the child that is granted to the parent's administrators when they access the child through the
   * parent. Default: none.
   */
  readonly adminRole?: string | undefined;
}

const adminBinding = { name: 'clusternet:parent-admins' };

/**
 * Registers this cluster as a child of the parent in the invitation, and stores the resulting membership in a Secret.
 * @throws OperatingError `INVALID_JOIN_STRING` if the invitation is malformed, `ALREADY_JOINED` if the cluster already
 *   has a parent, `TOKEN_REJECTED` if the invitation has expired or was revoked, or `PARENT_UNREACHABLE` if no parent
 *   server returns a credential
 * @throws ApiError if the child or the parent rejects a request
 */
export async function joinParent(child: ApiClient, options: JoinOptions): Promise<Membership> {
  const { name, labels, adminRole } = options;
  const invitation = parseInvitation(options.invitation);
  const { servers, authority } = invitation;
  const stored = await readFields(child);
  if (toMembership(stored)) {
    const message = `this cluster has already joined ${stored.servers} as ${stored.name}: run \`flotilla clusters leave\` first`;
    throw new OperatingError('ALREADY_JOINED', message);
  }
  if (adminRole !== undefined) await child.resource(clusterRoles).get({ name: adminRole });
  const { id = randomUUID(), secret = randomBytes(32).toString('hex') } = stored;
  const apply = (kind: string, metadata: object) =>
    ({ type: 'application/apply-patch+yaml', body: { apiVersion: 'v1', kind, metadata } }) as const;
  await child.resource(namespaces).patch({ name: systemNamespace }, apply('Namespace', { name: systemNamespace }));
  await child.resource(secrets).patch(membershipSecret, apply('Secret', membershipSecret));
  await writeFields(child, { id, secret });

  const credential = await register(invitation, {
    spec: {
      clusterId: options.id ?? id,
      clusterName: name,
      clusterNamespace: options.namespace,
      clusterLabels: labels,
    },
    // Send an HMAC of the parent's CA certificate instead of the child's secret itself, so that one parent cannot
    // replay the value at another parent.
    secret: createHmac('sha256', secret).update(authority).digest('hex'),
  });
  await setAdminRole(child, adminRole);
  await writeFields(child, { ...credential, name, authority, servers: servers.join() });
  return { ...credential, name, authority, servers };
}

async function register(invitation: ParentAccess, body: object): Promise<Pick<Membership, 'namespace' | 'token'>> {
  const send = ({ transport }: ApiClient) => transport.create({ ...proxiesApi, resource: 'registrations' }, body, {});
  const answer = await askParent(invitation, send).catch((error: unknown) => {
    if (!isReason(error, 'Unauthorized')) throw error;
    const message =
      'the invitation has expired or was revoked: run `flotilla clusters invite` in the parent for a new one';
    throw new OperatingError('TOKEN_REJECTED', message);
  });
  const { namespace, token } = isRecord(answer) ? answer : {};
  if (typeof namespace === 'string' && typeof token === 'string') return { namespace, token };
  throw new OperatingError('PARENT_UNREACHABLE', "the parent's response contains no credential");
}

async function setAdminRole(child: ApiClient, role: string | undefined): Promise<void> {
  const bindings = child.resource(clusterRoleBindings);
  const { apiVersion, kind, group: apiGroup } = clusterRoleBindings;
  await unlessNotFound(bindings.delete(adminBinding));
  if (role === undefined) return;
  const subjects = [{ apiGroup, kind: 'Group', name: `${visitorPrefix}system:masters` }];
  await bindings.create({
    apiVersion,
    kind,
    metadata: adminBinding,
    roleRef: { apiGroup, kind: 'ClusterRole', name: role },
    subjects,
  });
}

/**
 * Waits until the parent reports the child cluster as Ready, which means that the child's agent has connected.
 * @throws OperatingError `TIMEOUT` if the agent does not connect in time, or `PARENT_UNREACHABLE` if no parent server
 *   can be reached
 */
export async function untilConnected(membership: Membership, signal: AbortSignal, timeoutMs = 120_000): Promise<void> {
  await askParent(membership, async (parent) => {
    const isReady = async () =>
      readyConditionOf(await parent.resource(managedClusters).get(membership))?.status === 'True';
    // A child may read its ManagedCluster, but not watch it.
    if (await poll(isReady, { clock: systemClock, signal, interval: { initialMs: 20, maxMs: 500 }, timeoutMs })) return;
    throw new OperatingError(
      'TIMEOUT',
      "timed out waiting for the agent to connect: see `flotilla status` and the cluster's logs",
    );
  });
}

/**
 * Deletes the child's ManagedCluster in the parent, which makes the parent remove the child. It also succeeds if the
 * child has already been removed.
 * @throws OperatingError `PARENT_UNREACHABLE` if no parent server can be reached
 */
export async function deregister(membership: Membership): Promise<void> {
  const remove = (parent: ApiClient) => unlessNotFound(parent.resource(managedClusters).delete(membership));
  await askParent(membership, remove).catch((error: unknown) => {
    if (!isReason(error, 'Unauthorized')) throw error;
  });
}

/**
 * Deletes the child's membership Secret, which makes the agent idle, and revokes the access of the parent's
 * administrators.
 */
export async function forgetParent(child: ApiClient): Promise<void> {
  await setAdminRole(child, undefined);
  await unlessNotFound(child.resource(secrets).delete(membershipSecret));
}

/**
 * Calls `ask` with a client for each of the parent's API servers in turn, until one of them is reachable, and returns
 * the result.
 */
async function askParent<T>(access: ParentAccess, ask: (parent: ApiClient) => Promise<T>): Promise<T> {
  const reasons: string[] = [];
  for (const server of access.servers) {
    const parent = createApiClient({ ...accessAt(server, access), transport: 'rest' });
    try {
      return await ask(parent);
    } catch (error) {
      if (!isUnreachable(error) && !isReason(error, 'ServiceUnavailable')) throw error;
      reasons.push(`\n  ${errorMessageOf(error)}`);
    } finally {
      parent.close();
    }
  }
  throw new OperatingError(
    'PARENT_UNREACHABLE',
    `no server of the parent could be reached and verified:${reasons.join('')}`,
  );
}
