/**
 * Implements kubeadm's token-based discovery. A machine reads `cluster-info` without verifying the server, checks the
 * CA in it against the hash in the join string, and then reads it again over a connection verified with that CA. The
 * token is never sent until the server has been verified.
 */
import { type ConfigMap, clusterInfoSignature } from '@flotilla/api';
import { OperatingError, errorCodeOf, errorMessageOf, sleep, systemClock } from '@flotilla/base';
import { authorityHash } from '@flotilla/cluster';
import { isUnavailableStatus, serverUnavailable } from '../retry.ts';
import { type ClusterInfo, clusterInfo, readClusterInfo, signatureIn } from './cluster-info.ts';
import { httpsCall } from './https-call.ts';
import type { JoinString } from './join-string.ts';

const path = `/api/v1/namespaces/${clusterInfo.namespace}/configmaps/${clusterInfo.name}`;
/** How much later the external addresses are tried, so that a machine in the servers' own network does not use them. */
const headStartMs = 3_000;

/**
 * Contacts all servers in the join string concurrently, and returns the first one that is verified as belonging to the
 * cluster. Changes nothing.
 * @throws OperatingError `TOKEN_REJECTED` if the token is invalid, or `DISCOVERY_FAILED`, with the reason for each
 *   server, if none can be verified
 */
export async function discoverCluster(
  join: JoinString,
  options: { readonly signal: AbortSignal },
): Promise<ClusterInfo> {
  const all = [...join.servers, ...(join.externalServers ?? [])];
  const done = new AbortController();
  const signal = AbortSignal.any([options.signal, done.signal]);
  try {
    const attempts = all.map(async (address, i) => {
      if (i >= join.servers.length) await sleep(systemClock, headStartMs, signal);
      return await discoverAt(`https://${address}`, join, signal);
    });
    return await Promise.any(attempts);
  } catch (error) {
    options.signal.throwIfAborted();
    const errors: readonly unknown[] = error instanceof AggregateError ? error.errors : [error];
    if (errors.some((one) => errorCodeOf(one) === 'TOKEN_REJECTED')) throw tokenRejected();
    const reasons = errors.map((one, i) => `\n  ${all[i]}: ${reasonOf(one)}`).join('');
    throw new OperatingError('DISCOVERY_FAILED', `no server of the cluster could be reached and verified:${reasons}`, {
      cause: error,
    });
  } finally {
    done.abort();
  }
}

export function tokenRejected(): OperatingError {
  const message =
    'the token has expired, was revoked, or is mistyped: run `flotilla token create` on a server for a new one';
  return new OperatingError('TOKEN_REJECTED', message);
}

async function discoverAt(server: string, join: JoinString, signal: AbortSignal): Promise<ClusterInfo> {
  const { authority } = readClusterInfo(await fetchClusterInfo({ server, authority: undefined }, signal)) ?? {};
  if (authority === undefined || authorityHash(authority) !== join.caHash) {
    throw new Error(
      "its CA does not match the join string's hash: it belongs to another cluster, or the string is mistyped",
    );
  }
  const verified = await fetchClusterInfo({ server, authority }, signal);
  // Only worker tokens have a signature in `cluster-info`. For a server token, a public signature would allow offline
  // brute-force attacks.
  if (join.role === 'worker' && !isSignedWith(join.token, verified))
    await checkToken({ server, authority }, join.token, signal);
  // The CA certificate from the verified response is preferred, because the hash pins only the public key, and the rest
  // of the unverified certificate could be forged.
  return { server, authority: readClusterInfo(verified)?.authority ?? authority };
}

async function fetchClusterInfo(
  { server, authority }: { readonly server: string; readonly authority: string | undefined },
  signal: AbortSignal,
): Promise<Pick<ConfigMap, 'data'>> {
  const { status, body } = await httpsCall({ url: server + path, authority, signal });
  if (status !== 200) throw unexpected(status);
  return body;
}

/**
 * Checks a token by authenticating to the API server with it, and throws if it is rejected. A missing signature in
 * `cluster-info` does not prove that a token is invalid, because the controller that writes it may be slow or down.
 */
async function checkToken({ server, authority }: ClusterInfo, token: string, signal: AbortSignal): Promise<void> {
  const { status } = await httpsCall({ url: server + path, authority, token, signal });
  if (status === 401) throw tokenRejected();
  // 403 counts as success, because it shows that the token was authenticated.
  if (status !== 200 && status !== 403) throw unexpected(status);
}

function unexpected(status: number): Error {
  const text = `it answers ${status} for the ConfigMap kube-public/cluster-info`;
  return isUnavailableStatus(status) ? new OperatingError(serverUnavailable, text) : new Error(text);
}

function isSignedWith(token: string, info: Pick<ConfigMap, 'data'>): boolean {
  const [id = '', secret = ''] = token.split('.');
  return signatureIn(info, id) === clusterInfoSignature(info.data?.['kubeconfig'] ?? '', { id, secret });
}

const silentCodes = ['ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH'];

/** Returns true if an error from `discoverCluster` may have been caused by a server's firewall. */
export function mayBeFirewalled(error: unknown): boolean {
  const errors: readonly unknown[] =
    error instanceof Error && error.cause instanceof AggregateError ? error.cause.errors : [];
  return errors.some((one) => silentCodes.includes(errorCodeOf(one) ?? ''));
}

function reasonOf(error: unknown): string {
  const remedy = remedyFor(errorCodeOf(error));
  return errorMessageOf(error) + (remedy === undefined ? '' : `; ${remedy}`);
}

function remedyFor(code = ''): string | undefined {
  if (['CERT_HAS_EXPIRED', 'CERT_NOT_YET_VALID'].includes(code))
    return `check this machine's clock, which says ${new Date().toISOString()}`;
  if (code === 'ECONNREFUSED') return 'check that Flotilla runs there, and that no firewall rejects this TCP port';
  if (silentCodes.includes(code))
    return 'open this TCP port there. If the server has another address on a network that both share, give it that as --address';
  return undefined;
}
