/**
 * Creates, lists and revokes join tokens. A worker token is a standard bootstrap token, exactly as `kubeadm token`
 * creates it.
 */
import { randomInt } from 'node:crypto';
import {
  type Secret,
  configMaps,
  endpointSlices,
  nodes,
  parseBootstrapToken,
  parseServerToken,
  secrets,
  serverLabel,
  serverTokenHash,
  serverTokens,
} from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, assert, systemClock } from '@flotilla/base';
import { type Round, type WaitContext, authorityHash, waitUntil } from '@flotilla/cluster';
import { isTransient } from '../retry.ts';
import { clusterInfo, flotillaConfig, readClusterInfo } from './cluster-info.ts';
import { type MachineRole, formatJoinString } from './join-string.ts';
import { externalApiServers } from './external-servers.ts';

export type { MachineRole };

/** The group that kubeadm assigns to the bootstrap tokens of joining nodes. */
export const workerTokenGroup = 'system:bootstrappers:kubeadm:default-node-token';

const namespace = 'kube-system';
const minuteMs = 60_000;
const defaultTtlMs = { worker: 24 * 60 * minuteMs, server: 15 * minuteMs };
const serverTtlMaxMs = 60 * minuteMs;

export interface TokenRequest extends Partial<WaitContext> {
  /** An API client with administrator privileges. */
  readonly api: ApiClient;
  readonly role: MachineRole;
  /**
   * The token's lifetime in milliseconds. Default: 24 h for a worker, and 15 min for a server. A server token may last
   * at most 1 h.
   */
  readonly ttlMs?: number | undefined;
}

/**
 * Checks that machines can join this cluster.
 * @throws OperatingError `NOT_JOINABLE` if the cluster was not created with `flotilla init`
 */
export async function checkJoinable(api: ApiClient): Promise<void> {
  if (await unlessNotFound(api.resource(configMaps).get(clusterInfo))) return;
  const message =
    'this cluster has no ConfigMap kube-public/cluster-info: machines can join only a cluster of `flotilla init`';
  throw new OperatingError('NOT_JOINABLE', message);
}

/**
 * Creates a join token, and returns its join string. The token is usable immediately, without waiting for any
 * controller.
 * @throws OperatingError `INVALID_OPTIONS` if the TTL is out of range, or `NOT_READY` if the cluster's join objects do
 *   not appear
 * @throws ApiError if an API call fails
 */
export async function createJoinString(request: TokenRequest): Promise<string> {
  const { api, role, ttlMs = defaultTtlMs[role] } = request;
  if (ttlMs < 1_000) throw new OperatingError('INVALID_OPTIONS', '--ttl must be at least 1s: every token expires');
  if (role === 'server' && ttlMs > serverTtlMaxMs) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      "--ttl must be at most 1h for a server: its token yields the cluster's keys",
    );
  }
  const readInfo = () => unlessNotFound(api.resource(configMaps).get(clusterInfo));
  const { authority, server } = await eventually(request, 'the ConfigMap kube-public/cluster-info', async () =>
    readClusterInfo((await readInfo()) ?? {}),
  );
  const up = await eventually(request, 'an endpoint of the Service default/kubernetes', () => apiServers(api));
  const readSettings = async () => (await unlessNotFound(api.resource(configMaps).get(flotillaConfig)))?.data ?? {};
  const { virtualAddress } = await eventually(request, "the cluster's settings", readSettings);
  const servers = new URL(server).hostname === virtualAddress ? [new URL(server).host, ...up] : up;
  const listServers = () => api.resource(nodes).list({ labelSelector: serverLabel });
  const external = role === 'worker' ? externalApiServers((await listServers()).items) : [];
  const externalServers = [...new Set(external)].filter((one) => !servers.includes(one));
  const [id, secret] = [randomText(6), randomText(role === 'worker' ? 16 : 32)];
  const endMs = Date.now() + ttlMs;
  await api
    .resource(secrets)
    .create(tokenSecret(role, { id, secret, expiration: new Date(endMs).toISOString().replace(/\.\d+/, '') }));
  return formatJoinString({
    role,
    token: `${id}.${secret}`,
    servers,
    externalServers,
    caHash: authorityHash(authority),
  });
}

function tokenSecret(
  role: MachineRole,
  { id, secret, expiration }: Record<'id' | 'secret' | 'expiration', string>,
): Secret {
  const metadata = { namespace, name: secretName(role, id) };
  const common = { apiVersion: 'v1', kind: 'Secret', metadata };
  if (role === 'server') {
    const stringData = { 'token-hash': serverTokenHash(`${id}.${secret}`), expiration };
    return { ...common, type: serverTokens.secretType, stringData };
  }
  const stringData = {
    'token-id': id,
    'token-secret': secret,
    expiration,
    'usage-bootstrap-authentication': 'true',
    'usage-bootstrap-signing': 'true',
    'auth-extra-groups': workerTokenGroup,
  };
  return { ...common, type: 'bootstrap.kubernetes.io/token', stringData };
}

function secretName(role: MachineRole, id: string): string {
  return (role === 'server' ? serverTokens.secretPrefix : 'bootstrap-token-') + id;
}

function randomText(length: number): string {
  return Array.from({ length }, () => randomInt(36).toString(36)).join('');
}

/**
 * Returns the `host:port` of each running API server, or undefined if the `kubernetes` EndpointSlice lists none yet.
 */
export async function apiServers(api: ApiClient): Promise<readonly string[] | undefined> {
  const slice = await unlessNotFound(api.resource(endpointSlices).get({ namespace: 'default', name: 'kubernetes' }));
  const hosts = slice?.endpoints?.flatMap(({ addresses }) => addresses) ?? [];
  return hosts.length === 0 ? undefined : hosts.map((host) => `${host}:${slice?.ports?.[0]?.port}`);
}

/**
 * Polls `read` until it returns a value. It is used for objects that the control plane creates asynchronously.
 * @throws OperatingError `NOT_READY` if the wait times out
 */
async function eventually<T>(
  { clock = systemClock, signal = new AbortController().signal, waits }: TokenRequest,
  what: string,
  read: () => Promise<T | undefined>,
): Promise<T> {
  let value: T | undefined;
  const whatIsMissing = async ({ measure }: Round): Promise<string | undefined> =>
    (value = await measure(read())) === undefined ? `${what} is missing: see \`flotilla status\`` : undefined;
  await waitUntil({ clock, signal, waits }, whatIsMissing, { pollMs: 50, retries: isTransient });
  assert(value !== undefined, 'the wait ends only with a value');
  return value;
}

export interface TokenSummary {
  readonly id: string;
  /**
   * What the token lets a machine join as. `child` marks an invitation for a child cluster, created by
   * `flotilla clusters invite`.
   */
  readonly role: MachineRole | 'child';
  /**
   * When the token expires, in milliseconds since the epoch. Infinity for a token created with
   * `kubeadm token create --ttl 0`.
   */
  readonly endMs: number;
  /** For a server token that has been used, the name of the node to which it is bound. */
  readonly usedBy: string | undefined;
}

/** Lists the unexpired join tokens, including those created by kubeadm, without their secrets. */
export async function listTokens(api: ApiClient): Promise<readonly TokenSummary[]> {
  const { items } = await api.resource(secrets).list({ namespace });
  return items.flatMap((secret) => summaryOf(secret) ?? []).filter(({ endMs }) => endMs > Date.now());
}

function summaryOf(secret: Secret): TokenSummary | undefined {
  const id = secret.metadata.name.slice(-6);
  const [worker, server] = [parseBootstrapToken(secret), parseServerToken(secret)];
  const isInvitation = worker?.extraGroups.some((group) => group.startsWith('system:bootstrappers:clusternet:'));
  if (worker) return { id, role: isInvitation ? 'child' : 'worker', endMs: worker.endMs, usedBy: undefined };
  return server && { id, role: 'server', endMs: server.endMs, usedBy: server.usedBy?.node };
}

/**
 * Deletes a join token. Machines that have already joined with it are not affected.
 * @param token the token's ID, the full `ID.SECRET`, or a join string
 * @returns the token's ID
 * @throws OperatingError `TOKEN_NOT_FOUND` if there is no such token
 * @throws ApiError if an API call fails
 */
export async function revokeToken(api: ApiClient, token: string): Promise<string> {
  const [, id] = /^(?:flotilla-\w+:)?([a-z0-9]{6})(?:$|\.)/.exec(token) ?? [];
  if (id === undefined)
    throw new OperatingError('TOKEN_NOT_FOUND', 'name a token by its ID, which `flotilla token list` shows');
  for (const role of ['worker', 'server'] as const) {
    const deleted = api.resource(secrets).delete({ namespace, name: secretName(role, id) });
    if (await unlessNotFound(deleted.then(() => true))) return id;
  }
  throw new OperatingError('TOKEN_NOT_FOUND', `there is no token ${id}: see \`flotilla token list\``);
}
