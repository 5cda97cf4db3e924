/** Joining and leaving, as a child's administrator does them. Each can be repeated after an interruption. */
import { createHmac, randomBytes, randomUUID } from 'node:crypto';
import { clusterRoleBindings, clusterRoles, isReason, namespaces, secrets } from '@flotilla/api';
import { type ApiClient, createApiClient, isUnreachable, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { managedClusters, readyConditionOf } from '../clusters/kinds.ts';
import { proxiesApi, systemNamespace, visitorPrefix } from '../clusters/names.ts';
import { pollUntil } from '../clusters/poll.ts';
import { type ParentAccess, accessAt, parseInvitation } from './invitation.ts';
import { type Membership, toMembership, membershipSecret, readFields, writeFields } from './membership.ts';

export interface JoinOptions {
  readonly invitation: string;
  readonly name: string;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  /** Default: a random UUID. */
  readonly id?: string | undefined;
  /** The child's namespace in the parent. Default: the parent chooses. */
  readonly namespace?: string | undefined;
  /** The ClusterRole that the parent's administrators have as visitors. Default: none. */
  readonly adminRole?: string | undefined;
}

const adminBinding = { name: 'clusternet:parent-admins' };

/** @throws OperatingError `INVALID_JOIN_STRING`, `ALREADY_JOINED`, `TOKEN_REJECTED`, `PARENT_UNREACHABLE`; ApiError */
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
    // One parent can't use it at another.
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
  throw new OperatingError('PARENT_UNREACHABLE', "the parent's answer has no credential");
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

/** Resolves when the parent has heard the child's agent. @throws OperatingError `TIMEOUT`, `PARENT_UNREACHABLE` */
export async function untilConnected(membership: Membership, signal: AbortSignal, timeoutMs?: number): Promise<void> {
  await askParent(membership, (parent) => {
    const isReady = async () =>
      readyConditionOf(await parent.resource(managedClusters).get(membership))?.status === 'True';
    return pollUntil("the agent to connect: see `flotilla status` and the cluster's logs", isReady, {
      signal,
      timeoutMs,
    });
  });
}

/** Has the parent remove the child, unless it already has. @throws OperatingError `PARENT_UNREACHABLE` */
export async function deregister(membership: Membership): Promise<void> {
  const remove = (parent: ApiClient) => unlessNotFound(parent.resource(managedClusters).delete(membership));
  await askParent(membership, remove).catch((error: unknown) => {
    if (!isReason(error, 'Unauthorized')) throw error;
  });
}

/** Deletes the credential, which stops the agent's work, and the rights of the parent's administrators. */
export async function forgetParent(child: ApiClient): Promise<void> {
  await setAdminRole(child, undefined);
  await unlessNotFound(child.resource(secrets).delete(membershipSecret));
}

/** Tries one API server after the other. */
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
