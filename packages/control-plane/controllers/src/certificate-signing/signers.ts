/**
 * Kubernetes' built-in certificate signers, each with the rules that a CertificateSigningRequest must meet. The
 * messages match Kubernetes' because they appear in the request's conditions.
 */
import type { RequestedCertificate } from '@flotilla/api';

/**
 * Checks a certificate request against a signer's rules. Returns the reason for rejecting the request, or undefined if
 * it is acceptable.
 */
type Check = (asked: RequestedCertificate, usages: readonly string[]) => string | undefined;

export const kubeletClientSigner = 'kubernetes.io/kube-apiserver-client-kubelet';
export const kubeletServingSigner = 'kubernetes.io/kubelet-serving';

/**
 * Returns true if the requested key usages are exactly the `wanted` ones. `key encipherment`, which only RSA keys need,
 * may be omitted.
 */
function areUsages(usages: readonly string[], wanted: readonly string[]): boolean {
  const without = wanted.filter((usage) => usage !== 'key encipherment');
  const given = new Set(usages);
  return [wanted, without].some((list) => given.size === list.length && list.every((usage) => given.has(usage)));
}

function isOfNodes({ organizations }: RequestedCertificate): boolean {
  return organizations.length === 1 && organizations[0] === 'system:nodes';
}

function nodeNameProblem({ commonName }: RequestedCertificate): string | undefined {
  return commonName.startsWith('system:node:') ? undefined : 'subject common name does not begin with system:node:';
}

const clientUsages = ['client auth', 'digital signature', 'key encipherment'];
const servingUsages = ['digital signature', 'key encipherment', 'server auth'];

export const kubeletClientProblem: Check = (asked, usages) => {
  if (!isOfNodes(asked)) return 'subject organization is not system:nodes';
  if (asked.dnsNames.length > 0) return 'DNS subjectAltNames are not allowed';
  if (asked.emailAddresses.length > 0) return 'Email subjectAltNames are not allowed';
  if (asked.ipAddresses.length > 0) return 'IP subjectAltNames are not allowed';
  if (asked.uris.length > 0) return 'URI subjectAltNames are not allowed';
  const problem = nodeNameProblem(asked);
  if (problem !== undefined) return problem;
  return areUsages(usages, clientUsages) ? undefined : `usages did not match [${clientUsages.join(' ')}]`;
};

const kubeletServingProblem: Check = (asked, usages) => {
  if (!isOfNodes(asked)) return 'subject organization is not system:nodes';
  if (asked.dnsNames.length + asked.ipAddresses.length === 0) return 'DNS or IP subjectAltName is required';
  if (asked.emailAddresses.length > 0) return 'Email subjectAltNames are not allowed';
  if (asked.uris.length > 0) return 'URI subjectAltNames are not allowed';
  if (!areUsages(usages, servingUsages)) return `usages did not match [${servingUsages.join(' ')}]`;
  return nodeNameProblem(asked);
};

const clientProblem: Check = (_, usages) => {
  const other = usages.find((usage) => !clientUsages.includes(usage));
  if (other !== undefined) return `invalid usage for client certificate: ${other}`;
  return usages.includes('client auth') ? undefined : 'missing required usage for client certificate: client auth';
};

export const signers: ReadonlyMap<string, Check> = new Map([
  ['kubernetes.io/kube-apiserver-client', clientProblem],
  [kubeletClientSigner, kubeletClientProblem],
  [kubeletServingSigner, kubeletServingProblem],
  ['kubernetes.io/legacy-unknown', () => undefined],
]);
