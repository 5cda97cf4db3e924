/**
 * Enrolls a node, which creates its identity and client certificate, and revokes that identity. See
 * docs/internals/decisions/node-identity.md.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isReason, nodes } from '@flotilla/api';
import {
  type ApiClient,
  createApiClient,
  isUnreachable,
  unlessNotFound,
  waitForControllers,
} from '@flotilla/api-client';
import { OperatingError, errorCodeOf, systemClock, timeoutSignal, shellWord, retry } from '@flotilla/base';
import { makeKey } from '@flotilla/base/certificate-signing-request';
import { type StateDirectory, type WaitMonitor, writeKeyFile } from '@flotilla/cluster';
import { revokeNode } from '@flotilla/cluster/node-lifecycle';
import { clientCertificate, readPair, requestCertificate, servingCertificate } from '@flotilla/kubelet';
import { retryWhileUnavailable } from '../retry.ts';
import type { ClusterInfo } from './cluster-info.ts';
import { tokenRejected } from './discovery.ts';

type Credential = { readonly token: string } | { readonly cert: string; readonly key: string };

export interface Enrollment extends ClusterInfo {
  /**
   * The credential with which to enroll: a join token on a worker, or the administrator's certificate and key, as PEM,
   * on a server.
   */
  readonly credential: Credential;
  readonly nodeName: string;
  readonly state: StateDirectory;
  readonly signal: AbortSignal;
  readonly waits?: WaitMonitor | undefined;
}

const notIssued = "the controllers have not issued the node's certificate: see `flotilla status` and `kubectl get csr`";
const revokeAttempts = 4;
const revokePauseMs = 200;
/** How long an interrupted `join` still waits for the certificate that it has requested. */
const interruptGraceMs = 10_000;

/**
 * Binds the node's name to a private key, and saves the key and its certificate in
 * `nodes/NAME/pki/kubelet-client-current.pem`. Does nothing if the API server accepts the existing certificate. The key
 * is written to disk before it is bound, so the call can be repeated after any interruption.
 * @throws OperatingError `NODE_NAME_TAKEN`, `TOKEN_REJECTED`, `CERTIFICATE_DENIED`, `NOT_READY`
 */
export function enrollNode(enrollment: Enrollment): Promise<void> {
  return retryWhileUnavailable({ ...enrollment, clock: systemClock }, () => enrollOnce(enrollment));
}

/**
 * Like `enrollNode`, but goes on for up to 10 s after the signal is aborted. Once the cluster approves the certificate
 * request, it reserves the node's name for the node's key. The rollback of an interrupted join needs the certificate to
 * free that name.
 */
export async function enrollJoiningNode(enrollment: Enrollment): Promise<void> {
  const { signal } = enrollment;
  signal.throwIfAborted();
  const graceOver = new AbortController();
  const beginGrace = (): void => timeoutSignal(interruptGraceMs).addEventListener('abort', () => graceOver.abort());
  signal.addEventListener('abort', beginGrace);
  try {
    await enrollNode({ ...enrollment, signal: graceOver.signal });
  } finally {
    signal.removeEventListener('abort', beginGrace);
  }
}

/**
 * Returns the file that holds a node's new private key until its certificate arrives. In the meantime, the cluster may
 * already have reserved the node's name for that key.
 */
export function pendingKeyFile(state: StateDirectory, nodeName: string): string {
  return join(state.node(nodeName), 'pki', 'kubelet-client.key.tmp');
}

async function enrollOnce(enrollment: Enrollment): Promise<void> {
  const { nodeName, state, credential, signal } = enrollment;
  const place = { nodeName, directory: join(state.node(nodeName), 'pki') };
  const wanted = clientCertificate(place);
  const present = readPair(wanted.file);
  const isRegistered = async (client: ApiClient): Promise<boolean> =>
    (await unlessNotFound(client.resource(nodes).get({ name: nodeName }, { signal }))) !== undefined;
  if (
    present &&
    (await isAccepted(withClient(enrollment, { cert: present.certificate, key: present.key }, isRegistered)))
  )
    return;

  const keyFile = pendingKeyFile(state, nodeName);
  const obtain = async (client: ApiClient): Promise<void> => {
    // If the node is still registered, its expired certificate is renewed for the same key. If the node was removed,
    // its old key is never reused.
    const boundKey = present && (await isRegistered(client)) ? keyIn(present.key) : undefined;
    if (boundKey === undefined && !existsSync(keyFile)) {
      rmSync(servingCertificate(place, []).file, { force: true });
      await writeKeyFile(keyFile, makeKey());
    }
    const key = boundKey ?? readFileSync(keyFile, 'utf8');
    const { certificate } = await waitForControllers(
      { ...enrollment, api: client, clock: systemClock },
      notIssued,
      (limited) => requestCertificate(client, { ...wanted, key }, limited),
    );
    await writeKeyFile(wanted.file, certificate + key);
    rmSync(keyFile, { force: true });
  };
  await withClient(enrollment, credential, obtain).catch((error: unknown) => {
    signal.throwIfAborted();
    const failure = explained(error, enrollment);
    // Delete the pending key. Another machine owns the node name, so the cluster has not reserved the name for this
    // key.
    if (errorCodeOf(failure) === 'NODE_NAME_TAKEN') rmSync(keyFile, { force: true });
    throw failure;
  });
}

function keyIn(pem: string): string | undefined {
  return /-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]*-----END [A-Z ]*PRIVATE KEY-----\n/.exec(pem)?.[0];
}

function explained(error: unknown, { nodeName, credential }: Enrollment): unknown {
  if (isReason(error, 'Unauthorized') && 'token' in credential) return tokenRejected();
  if (error instanceof OperatingError && errorCodeOf(error.cause) === 'NodeNameTaken') return nameTaken(nodeName);
  return error;
}

export function nameTaken(name: string): OperatingError {
  const advice = `choose another with --node-name, or, if that machine is gone, run \`flotilla node remove ${shellWord(name)}\` on a server`;
  return new OperatingError('NODE_NAME_TAKEN', `the node name "${name}" is taken: ${advice}`);
}

async function withClient<T>(
  { server, authority }: ClusterInfo,
  credential: Credential,
  use: (client: ApiClient) => Promise<T>,
): Promise<T> {
  const access =
    'token' in credential ? { tls: { ca: authority }, ...credential } : { tls: { ca: authority, ...credential } };
  const client = createApiClient({ transport: 'rest', server, ...access });
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

/**
 * Awaits an API call. Returns false if the API server rejects its credential as unauthorized, and true if the call
 * succeeds.
 */
async function isAccepted(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (isReason(error, 'Unauthorized')) return false;
    throw error;
  }
}

/**
 * Like `revokeNode`, but uses the node's own credential. An Unauthorized response therefore counts as success, because
 * it means that the node is revoked.
 */
export async function revokeOwnNode(api: ApiClient, name: string): Promise<void> {
  // Connection errors are retried, because the API server closes all of the node's connections on revocation, possibly
  // before it has responded. A retry may use another of those closed connections.
  const options = { clock: systemClock, backoff: revokePauseMs, maxAttempts: revokeAttempts, retries: isUnreachable };
  await retry(() => isAccepted(revokeNode(api, name)), options);
}
