/**
 * Checks who may approve a request for a certificate, and who may sign it: a user with the verb `approve` or `sign` on
 * its signer. One request is always rejected: that for a client certificate of the API server in the group
 * `system:masters`, which may do everything.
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

/** A role may name one signer, or all signers of a domain: `example.com/*`. The signer is that of the stored request. */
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
 * Writes the user who requests a certificate into the request: signers rely on it, so clients can't set it. Kubernetes does so where it
 * prepares the object, and has no plugin for it.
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
