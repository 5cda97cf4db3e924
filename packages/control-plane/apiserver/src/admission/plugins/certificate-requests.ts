/**
 * Admission plugins for the kinds that name a signer. To approve or sign a request, or to write a ClusterTrustBundle, a
 * user needs the verb `approve`, `sign` or `attest` on the signer. A request for an API server client certificate in the group `system:masters` is always
 * rejected, because that group has unrestricted access.
 */
import {
  type CertificateSigningRequest,
  type ClusterTrustBundle,
  type PodCertificateRequest,
  deepEqual,
  forbiddenField,
  invalidObject,
  requestedCertificate,
} from '@flotilla/api';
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

/** The permission may name the signer, or all signers of its domain, as in `example.com/*`. */
async function mayUseSigner(
  allows: Allows,
  user: User,
  { verb, signerName }: { readonly verb: string; readonly signerName: string },
): Promise<boolean> {
  const mayUse = async (name: string): Promise<boolean> =>
    allows(user, { verb, group: 'certificates.k8s.io', resource: 'signers', name, namespace: '' });
  return (await mayUse(signerName)) || (await mayUse(`${signerName.split('/')[0]}/*`));
}

export function clusterTrustBundleAttest(allows: Allows): AdmissionPlugin {
  // The garbage collector changes owners and finalizers, and needs no permission on the signer for that.
  const attested = ({ metadata: { labels, annotations }, spec }: ClusterTrustBundle) => [labels, annotations, spec];
  return {
    name: 'ClusterTrustBundleAttest',
    resources: ['clustertrustbundles.certificates.k8s.io'],
    async validate(attributes) {
      const [bundle, old] = [
        attributes.object as ClusterTrustBundle,
        attributes.current as ClusterTrustBundle | undefined,
      ];
      const { signerName } = bundle.spec;
      if (!signerName || attributes.operation === 'DELETE' || (old && deepEqual(attested(bundle), attested(old))))
        return;
      if (await mayUseSigner(allows, attributes.user, { verb: 'attest', signerName })) return;
      throw admissionRejection(attributes, `user not permitted to attest for signerName ${JSON.stringify(signerName)}`);
    },
  };
}

/** Lets only the signer answer a PodCertificateRequest. Kubernetes checks this in its registry strategy. */
export function podCertificateSigning(allows: Allows): AdmissionPlugin {
  return {
    name: 'PodCertificateSigning',
    resources: ['podcertificaterequests.certificates.k8s.io'],
    async validate({ subresource, object, current, user, kind, name }) {
      const old = current as PodCertificateRequest;
      if (subresource !== 'status' || deepEqual((object as PodCertificateRequest).status, old.status)) return;
      const { signerName } = old.spec;
      if (await mayUseSigner(allows, user, { verb: 'sign', signerName })) return;
      const detail = `User ${JSON.stringify(user.name)} is not permitted to "sign" for signer ${JSON.stringify(signerName)}`;
      throw invalidObject(kind, name, [forbiddenField('spec.signerName', detail)]);
    },
  };
}

/** Rejects the request unless the user has `verb` on the signer of the stored CertificateSigningRequest. */
async function checkSigner(allows: Allows, attributes: AdmissionAttributes, verb: 'approve' | 'sign'): Promise<void> {
  const { signerName } = (attributes.current as CertificateSigningRequest).spec;
  if (await mayUseSigner(allows, attributes.user, { verb, signerName })) return;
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
