/**
 * Obtains and renews the certificates of one pod's `podCertificate` projections, through PodCertificateRequests. Each
 * request has a new key, which never leaves the node. A signer may take long, so requests run in the background.
 */
import {
  type Pod,
  type PodCertificateRequest,
  type VolumeProjection,
  nodes,
  notFound,
  podCertificateRequests,
  serviceAccounts,
} from '@flotilla/api';
import { type NextRound, OperatingError, createTaskGroup, errorCodeOf, errorMessageOf, repeat } from '@flotilla/base';
import { awaitCondition } from '@flotilla/api-client';
import { podIdentityOf } from '../../pod/pod-identity.ts';
import type { PodTokensOptions } from './service-account-tokens.ts';
import { makeStubRequest } from './stub-request.ts';
import { pemCertificates } from './trust-bundles.ts';

type Projection = NonNullable<VolumeProjection['podCertificate']>;

/** A private key and its certificate chain, in PEM format. */
export interface PodCredential {
  readonly key: string;
  readonly chain: string;
}

export interface PodCertificates {
  /**
   * Returns the current credential of a projection. The first call starts to request it.
   * @param id identifies the projection within the pod
   * @throws OperatingError `CERTIFICATE_PENDING` until the first certificate has been issued
   */
  get(pod: Pod, id: string, projection: Projection): PodCredential;
  close(): void;
}

interface Wanted {
  readonly pod: Pod;
  readonly projection: Projection;
  readonly signal: AbortSignal;
}

const maxJitterMs = 300_000;
/** A renewal is never due sooner than this, whatever the signer says. */
const minUseMs = 10_000;
/** Timers stand still while a machine is suspended, so a long wait compares the wall clock this often. */
const clockCheckMs = 60_000;

/** @param changed called when a certificate has been issued */
export function createPodCertificates(options: PodTokensOptions, changed: () => void): PodCertificates {
  const { clock, randomness, logger } = options;
  const group = createTaskGroup();
  /** Maps a projection's ID to its credential, or to the reason why it has none yet. */
  const states = new Map<string, PodCredential | string>();

  const keepIssued = async (id: string, wanted: Wanted): Promise<void> => {
    const { pod, signal } = wanted;
    const warning = { logger, message: 'failed to obtain a pod certificate', fields: { ...podIdentityOf(pod) } };
    let dueMs = -Infinity;
    const round = async (): Promise<NextRound> => {
      if (clock.wallMs() >= dueMs) {
        try {
          const { refreshAtMs, ...credential } = await requestCredential(options, wanted);
          states.set(id, credential);
          changed();
          const useMs = Math.max(minUseMs, refreshAtMs - clock.wallMs());
          dueMs = clock.wallMs() + useMs + randomness.next() * Math.min(maxJitterMs, useMs / 10);
        } catch (error) {
          if (signal.aborted) return 'stop';
          const reason = errorMessageOf(error);
          if (typeof states.get(id) === 'string') states.set(id, reason);
          // As in Kubernetes, a signer's refusal is final.
          if (errorCodeOf(error) !== 'CERTIFICATE_DENIED') throw error;
          logger.warn(warning.message, { ...warning.fields, reason });
          return 'stop';
        }
      }
      return { delayMs: Math.min(clockCheckMs, dueMs - clock.wallMs()) };
    };
    const backoff = { initialMs: 1000, maxMs: 300_000 };
    await repeat(round, { clock, signal, randomness, periodMs: clockCheckMs, backoff, warning });
  };

  return {
    get(pod, id, projection) {
      const state = states.get(id) ?? 'credential bundle is not issued yet';
      if (typeof state !== 'string') return state;
      if (!states.has(id)) {
        states.set(id, state);
        group.run('pod certificate', (signal) => keepIssued(id, { pod, projection, signal }));
      }
      throw new OperatingError('CERTIFICATE_PENDING', state);
    },
    close: () => void group.close(),
  };
}

async function createRequest({ client }: PodTokensOptions, { pod, projection, signal }: Wanted, stub: Buffer) {
  const { namespace, name, uid } = podIdentityOf(pod);
  const { nodeName = '', serviceAccountName = 'default' } = pod.spec;
  const account = await client.resource(serviceAccounts).get({ namespace, name: serviceAccountName }, { signal });
  const node = await client.resource(nodes).get({ name: nodeName }, { signal });
  const { apiVersion, kind } = podCertificateRequests;
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name, uid }];
  const spec = {
    signerName: projection.signerName,
    podName: name,
    podUID: uid,
    serviceAccountName,
    serviceAccountUID: account.metadata.uid,
    nodeName,
    nodeUID: node.metadata.uid,
    maxExpirationSeconds: projection.maxExpirationSeconds,
    stubPKCS10Request: stub.toString('base64'),
    unverifiedUserAnnotations: projection.userAnnotations,
  };
  const metadata = { namespace, name: '', generateName: 'req-', ownerReferences };
  return client.resource(podCertificateRequests).create({ apiVersion, kind, metadata, spec }, { signal });
}

/**
 * Creates a PodCertificateRequest, and waits for the signer's answer.
 * @throws OperatingError `CERTIFICATE_DENIED`, or an ApiError, for example if the request has been deleted
 */
async function requestCredential(options: PodTokensOptions, wanted: Wanted) {
  const { client, clock } = options;
  const { pod, projection, signal } = wanted;
  const { key, request } = await makeStubRequest(projection.keyType ?? '');
  const { metadata } = await createRequest(options, wanted, request);
  const { namespace, name } = metadata;
  const credentialIn = (found: PodCertificateRequest | undefined) => {
    if (!found) throw notFound({ group: podCertificateRequests.group, resource: podCertificateRequests.plural }, name);
    const { status } = found;
    const verdict = status?.conditions?.find(({ type }) => ['Issued', 'Denied', 'Failed'].includes(type));
    if (!verdict) return undefined;
    if (verdict.type !== 'Issued') {
      const message = `PodCertificateRequest ${name} is ${verdict.type} (${verdict.reason}: ${verdict.message})`;
      throw new OperatingError('CERTIFICATE_DENIED', message);
    }
    const chain = pemCertificates(status?.certificateChain ?? '').join('');
    return { key, chain, refreshAtMs: Date.parse(status?.beginRefreshAt ?? '') || 0 };
  };
  // The node authorizer lets a node watch only the requests that it selects by its own name.
  const wait = { namespace, name, fieldSelector: `spec.nodeName=${pod.spec.nodeName}`, clock, signal };
  return await awaitCondition(client, podCertificateRequests, credentialIn, wait);
}
