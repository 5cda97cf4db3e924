/**
 * Restricts which PodCertificateRequests a kubelet may create. Signers trust the request's names and UIDs, so these must
 * be those of a pod on the kubelet's node, and the pod must mount a certificate of that signer.
 */
import { type PodCertificateRequest, mirrorPodAnnotation, nodes, pods, serviceAccounts } from '@flotilla/api';
import type { AdmissionAttributes, Allows, ClusterReader } from '../../plugin.ts';

const quoted = (text = ''): string => JSON.stringify(text);

/** Returns the reason for rejecting a kubelet's write of a PodCertificateRequest, or undefined if it is allowed. */
export async function podCertificateRejection(
  node: string,
  { operation, object, namespace, user }: AdmissionAttributes,
  cluster: ClusterReader,
  allows: Allows,
): Promise<string | undefined> {
  if (operation !== 'CREATE') return `unexpected operation ${operation}`;
  const { spec } = object as PodCertificateRequest;
  const podKey = quoted(`${namespace}/${spec.podName}`);
  const request = `PodCertificateRequest for pod ${podKey}`;
  if (spec.nodeName !== node)
    return `PodCertificateRequest.Spec.NodeName=${quoted(spec.nodeName)}, which is not the requesting node ${quoted(node)}`;
  const nodeUid = (await cluster.get(nodes, node))?.metadata.uid;
  if (nodeUid !== spec.nodeUID)
    return `${request} names node UID ${quoted(spec.nodeUID)}, inconsistent with the running node (${quoted(nodeUid)})`;
  const pod = await cluster.get(pods, spec.podName, namespace);
  if (pod?.spec.nodeName !== node)
    return `pod ${podKey} is not running on node ${quoted(node)} named in the PodCertificateRequest`;
  if (pod.metadata.uid !== spec.podUID)
    return `${request} contains pod UID (${quoted(spec.podUID)}) which differs from running pod ${quoted(pod.metadata.uid)}`;
  if (pod.metadata.annotations?.[mirrorPodAnnotation] !== undefined) return `pod ${podKey} is a mirror pod`;
  const { serviceAccountName: name, signerName } = spec;
  if (name !== pod.spec.serviceAccountName)
    return `${request} contains serviceAccountName (${quoted(name)}) that differs from running pod (${quoted(pod.spec.serviceAccountName)})`;
  const accountUid = (await cluster.get(serviceAccounts, name, namespace))?.metadata.uid;
  if (accountUid !== spec.serviceAccountUID)
    return `${request} names service account UID ${quoted(spec.serviceAccountUID)}, which differs from the running service account (${quoted(accountUid)})`;
  const sources = pod.spec.volumes?.flatMap(({ projected }) => projected?.sources ?? []);
  if (sources?.some(({ podCertificate }) => podCertificate?.signerName === signerName)) return undefined;
  // In an RBAC rule for this verb, the resource is the signer and the resource name is the ServiceAccount.
  const verb = 'request-serviceaccounts-podcertificate-signer';
  const resource = signerName.replaceAll('/', ':');
  if (await allows(user, { verb, group: 'certificates.k8s.io', resource, namespace, name })) return undefined;
  return `pod ${podKey} does not mount a podCertificate projected volume for signer ${quoted(signerName)}`;
}
