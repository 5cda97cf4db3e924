/**
 * The controllers that delete old requests for certificates. A CertificateSigningRequest is deleted an hour after it is
 * issued, denied or failed, or after it has been pending for a day. A PodCertificateRequest is deleted after 15 minutes.
 */
import { X509Certificate } from 'node:crypto';
import {
  type CertificateSigningRequest,
  type Kind,
  type KubeObject,
  certificateSigningRequests,
  podCertificateRequests,
} from '@flotilla/api';
import { isConflict, isNotFound, keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

const hourMs = 60 * 60 * 1000;
const doneMs = hourMs;
const waitingMs = 24 * hourMs;

/** Returns the time at which a CertificateSigningRequest should be deleted, in milliseconds since the epoch. */
function endMs({ metadata, status }: CertificateSigningRequest): number {
  const { conditions = [], certificate = '' } = status ?? {};
  if (conditions.length === 0) return Date.parse(metadata.creationTimestamp ?? '') + waitingMs;
  const ends = conditions.flatMap(({ type, lastUpdateTime = '' }) => {
    const writtenMs = Date.parse(lastUpdateTime);
    if (type === 'Denied' || type === 'Failed') return [writtenMs + doneMs];
    if (type !== 'Approved') return [];
    return certificate === '' ? [writtenMs + waitingMs] : [writtenMs + doneMs, certificateEndMs(certificate)];
  });
  return Math.min(...ends.filter((atMs) => !Number.isNaN(atMs)));
}

function certificateEndMs(certificate: string): number {
  return Date.parse(new X509Certificate(Buffer.from(certificate, 'base64')).validTo);
}

function cleaning<T extends KubeObject>(
  kind: Kind<T>,
  endMsOf: (request: T) => number,
): Omit<ControllerDefinition, 'name'> {
  return {
    workers: 1,
    reads: [kind],
    register({ caches, client, clock, enqueueOn }) {
      enqueueOn(kind, (request, change) => (change === 'deleted' ? [] : [keyOf(request)]));
      return async (key, signal) => {
        const request = caches.of(kind).get(key);
        if (!request) return undefined;
        const leftMs = endMsOf(request) - clock.wallMs();
        if (leftMs > 0) return Number.isFinite(leftMs) ? { requeueAfterMs: leftMs } : undefined;
        const { uid = '', resourceVersion } = request.metadata;
        try {
          const options = { preconditions: { uid, resourceVersion } };
          await client.resource(kind).delete(request.metadata, options, { signal });
        } catch (error) {
          // NotFound and Conflict are ignored because they mean that another client deleted or changed the request first.
          // The cache will deliver that change.
          if (!isNotFound(error) && !isConflict(error)) throw error;
        }
        return undefined;
      };
    },
  };
}

export const certificateRequestCleaner: ControllerDefinition = {
  name: 'certificatesigningrequest-cleaner-controller',
  serviceAccount: 'certificate-controller',
  ...cleaning(certificateSigningRequests, endMs),
};

export const podCertificateRequestCleaner: ControllerDefinition = {
  name: 'podcertificaterequest-cleaner-controller',
  serviceAccount: 'podcertificaterequestcleaner',
  ...cleaning(podCertificateRequests, ({ metadata }) => Date.parse(metadata.creationTimestamp ?? '') + hourMs / 4),
};
