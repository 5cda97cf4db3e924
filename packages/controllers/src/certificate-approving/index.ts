/**
 * Approves kubelets' requests for client certificates automatically. A user who may create
 * `certificatesigningrequests/nodeclient` gets one for any node. `…/selfnodeclient` lets a node renew its own.
 */
import {
  type CertificateSigningRequest,
  type SubjectAccessReview,
  certificateSigningRequests,
  requestedCertificate,
  subjectAccessReviews,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { kubeletClientProblem, kubeletClientSigner } from '../certificate-signing/signers.ts';
import type { ControllerDefinition } from '../framework/controller.ts';

/** The time until a request is checked again: its requester may get the right later. */
const askAgainMs = 60_000;

const messages = {
  selfnodeclient: 'Auto approving self kubelet client certificate after SubjectAccessReview.',
  nodeclient: 'Auto approving kubelet client certificate after SubjectAccessReview.',
} as const;
type Right = keyof typeof messages;

function isPending({ spec, status }: CertificateSigningRequest): boolean {
  const isDecided = status?.conditions?.some(({ type }) => type === 'Approved' || type === 'Denied') === true;
  return spec.signerName === kubeletClientSigner && !isDecided && (status?.certificate ?? '') === '';
}

/** The rights that allow the request; one is enough. Empty for a request that no kubelet would make. */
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

export const certificateApprovingController: ControllerDefinition = {
  name: 'certificatesigningrequest-approving-controller',
  workers: 2,
  reads: [certificateSigningRequests],
  register({ caches, client, enqueueOn }) {
    enqueueOn(certificateSigningRequests, (request) => (isPending(request) ? [keyOf(request)] : []));
    return async (key, signal) => {
      const request = caches.of(certificateSigningRequests).get(key);
      if (!request || !isPending(request)) return undefined;
      const rights = rightsFor(request);
      for (const right of rights) {
        const { status } = await client.resource(subjectAccessReviews).create(questionOf(request, right), { signal });
        if (status?.allowed !== true) continue;
        const approved = { type: 'Approved', status: 'True', reason: 'AutoApproved', message: messages[right] };
        const conditions = [...(request.status?.conditions ?? []), approved];
        const decided = { ...request, status: { ...request.status, conditions } };
        const { name } = request.metadata;
        await client.resource(certificateSigningRequests).subresource('approval').update({ name }, decided, { signal });
        return undefined;
      }
      return rights.length === 0 ? undefined : { requeueAfterMs: askAgainMs };
    };
  },
};
