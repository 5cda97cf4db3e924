/**
 * Admission plugins for CertificateSigningRequests. To approve or sign a request, a user needs the verb `approve` or
 * `sign` on its signer. A request for an API server client certificate in the group `system:masters` is always
 * rejected, because that group has unrestricted access.
 */
import { type CertificateSigningRequest, deepEqual, requestedCertificate } from '@flotilla/api';
import type { User } from '../../request/user.ts';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type Allows,
  isCreation,
  admissionRejection,
} from '../plugin.ts';

const requests = 'certificatesigningrequests.certificates.k8s.io';
const clientSigner = 'kubernetes.io/kube-apiserver-client';

export function certificateApproval(allows: Allows): AdmissionPlugin {
  return {
    name: 'CertificateApproval',
    resources: [requests],
    async validate(attributes) {
      if (attributes.subresource !== 'approval') return;
      await checkSigner(allows, attributes, 'approve');
    },
  };
}

export function certificateSigning(allows: Allows): AdmissionPlugin {
  return {
    name: 'CertificateSigning',
    resources: [requests],
    async validate(attributes) {
      const { subresource, object, current } = attributes;
      const [next, old] = [object as CertificateSigningRequest, current as CertificateSigningRequest | undefined];
      if (subresource !== 'status' || !old) return;
      const isSame = next.status?.certificate === old.status?.certificate;
      if (isSame && deepEqual(next.status?.conditions, old.status?.conditions)) return;
      await checkSigner(allows, attributes, 'sign');
    },
  };
}

export const certificateSubjectRestriction: AdmissionPlugin = {
  name: 'CertificateSubjectRestriction',
  resources: [requests],
  validate(attributes) {
    const { spec } = attributes.object as CertificateSigningRequest;
    if (!isCreation(attributes) || spec.signerName !== clientSigner) return;
    const asked = requestedCertificate(spec.request);
    if (!asked) throw admissionRejection(attributes, 'failed to parse CSR: its subject is malformed');
    if (!asked.organizations.includes('system:masters')) return;
    throw admissionRejection(attributes, `use of ${clientSigner} signer with system:masters group is not allowed`);
  },
};

/**
 * Rejects the request unless the user has `verb` on the signer of the stored CertificateSigningRequest. The permission
 * may name that signer, or all signers of its domain, as in `example.com/*`.
 */
async function checkSigner(allows: Allows, attributes: AdmissionAttributes, verb: 'approve' | 'sign'): Promise<void> {
  const { signerName } = (attributes.current as CertificateSigningRequest).spec;
  const mayUse = async (user: User, name: string): Promise<boolean> =>
    allows(user, { verb, group: 'certificates.k8s.io', resource: 'signers', name, namespace: '' });
  const wildcard = `${signerName.split('/')[0]}/*`;
  if ((await mayUse(attributes.user, signerName)) || (await mayUse(attributes.user, wildcard))) return;
  throw admissionRejection(
    attributes,
    `user not permitted to ${verb} requests with signerName ${JSON.stringify(signerName)}`,
  );
}

/**
 * Records the requesting user in the spec of a new CertificateSigningRequest, overwriting any values from the client,
 * because signers rely on them. Kubernetes does this in its registry strategy rather than in a plugin.
 */
export const certificateRequester: AdmissionPlugin = {
  name: 'CertificateRequester',
  resources: ['certificatesigningrequests.certificates.k8s.io'],
  mutate({ current, object, user }) {
    if (current) return object;
    const { uid: _uid, extra: _extra, ...spec } = (object as CertificateSigningRequest).spec;
    const { name: username, ...others } = user;
    return { ...object, spec: { ...spec, username, ...others } };
  },
};
