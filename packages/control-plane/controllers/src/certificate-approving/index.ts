/**
 * The controller that automatically approves CertificateSigningRequests for kubelet client certificates. A user who may
 * create `certificatesigningrequests/nodeclient` can get a certificate for any node. Permission to create
 * `…/selfnodeclient` lets a node renew its own certificate.
 */
import {
  type CertificateSigningRequest,
  type SubjectAccessReview,
  certificateSigningRequests,
  requestedCertificate,
  subjectAccessReviews,
} from '@flotilla/api';
import { type ApiClient, keyOf } from '@flotilla/api-client';
import { kubeletClientProblem, kubeletClientSigner } from '../certificate-signing/signers.ts';
import type { ControllerDefinition } from '../framework/controller.ts';

/**
 * Milliseconds after which an unapproved CertificateSigningRequest is checked again, because its requester may be
 * granted the permission later.
 */
export const askAgainMs = 60_000;

const messages = {
  selfnodeclient: 'Auto approving self kubelet client certificate after SubjectAccessReview.',
  nodeclient: 'Auto approving kubelet client certificate after SubjectAccessReview.',
} as const;
type Right = keyof typeof messages;

export function isUndecided({ status }: CertificateSigningRequest): boolean {
  const isDecided = status?.conditions?.some(({ type }) => type === 'Approved' || type === 'Denied') === true;
  return !isDecided && (status?.certificate ?? '') === '';
}

function isPending(request: CertificateSigningRequest): boolean {
  return request.spec.signerName === kubeletClientSigner && isUndecided(request);
}

/**
 * Returns the permissions that allow the CertificateSigningRequest to be approved. The requester needs only one of
 * them. Returns an empty list unless the request is a valid one for a kubelet client certificate.
 */
function rightsFor({ spec }: CertificateSigningRequest): readonly Right[] {
  const asked = requestedCertificate(spec.request);
  if (!asked || kubeletClientProblem(asked, spec.usages ?? []) !== undefined) return [];
  return asked.commonName === spec.username ? ['selfnodeclient', 'nodeclient'] : ['nodeclient'];
}

function questionOf({ spec }: CertificateSigningRequest, subresource: Right): SubjectAccessReview {
  const { username: user, uid, groups, extra } = spec;
  const resourceAttributes = {
    verb: 'create',
    group: 'certificates.k8s.io',
    resource: 'certificatesigningrequests',
    subresource,
  };
  return {
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SubjectAccessReview',
    metadata: { name: '' },
    spec: { user, uid, groups, extra, resourceAttributes },
  };
}

/**
 * Checks with SubjectAccessReviews whether the requester may have this kubelet client certificate. Returns the
 * permission that allows it, or undefined if the requester has none.
 */
export async function grantedRight(
  client: ApiClient,
  request: CertificateSigningRequest,
  signal: AbortSignal,
): Promise<Right | undefined> {
  for (const right of rightsFor(request)) {
    const { status } = await client.resource(subjectAccessReviews).create(questionOf(request, right), { signal });
    if (status?.allowed === true) return right;
  }
  return undefined;
}

export interface Verdict {
  readonly type: 'Approved' | 'Denied';
  readonly reason: string;
  readonly message: string;
}

export async function writeVerdict(
  client: ApiClient,
  request: CertificateSigningRequest,
  verdict: Verdict,
  signal: AbortSignal,
): Promise<void> {
  const conditions = [...(request.status?.conditions ?? []), { ...verdict, status: 'True' }];
  const decided = { ...request, status: { ...request.status, conditions } };
  const { name } = request.metadata;
  await client.resource(certificateSigningRequests).subresource('approval').update({ name }, decided, { signal });
}

export const certificateApprovingController: ControllerDefinition = {
  name: 'certificatesigningrequest-approving-controller',
  serviceAccount: 'certificate-controller',
  workers: 2,
  reads: [certificateSigningRequests],
  register({ caches, client, enqueueOn }) {
    enqueueOn(certificateSigningRequests, (request) => (isPending(request) ? [keyOf(request)] : []));
    return async (key, signal) => {
      const request = caches.of(certificateSigningRequests).get(key);
      if (!request || !isPending(request)) return undefined;
      const right = await grantedRight(client, request, signal);
      if (!right) return rightsFor(request).length === 0 ? undefined : { requeueAfterMs: askAgainMs };
      await writeVerdict(
        client,
        request,
        { type: 'Approved', reason: 'AutoApproved', message: messages[right] },
        signal,
      );
      return undefined;
    };
  },
};
