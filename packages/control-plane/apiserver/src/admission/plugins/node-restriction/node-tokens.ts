/**
 * Restricts which ServiceAccount tokens a kubelet may request. The token must be bound to a pod on the kubelet's node,
 * and its audience must be used by that pod or granted to the kubelet by a role.
 */
import {
  type Pod,
  type authenticationV1,
  csiDrivers,
  notFound,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
} from '@flotilla/api';
import type { AdmissionAttributes, Allows, ClusterReader } from '../../plugin.ts';

type Volume = NonNullable<Pod['spec']['volumes']>[number];

/**
 * Returns the reason for rejecting a kubelet's TokenRequest, or undefined if it is allowed.
 * @throws ApiError NotFound if the bound pod does not exist.
 */
export async function tokenRejection(
  node: string,
  { object, namespace, name, user }: AdmissionAttributes,
  cluster: ClusterReader,
  allows: Allows,
): Promise<string | undefined> {
  const { boundObjectRef: bound, audiences } = (object as authenticationV1.TokenRequest).spec;
  if (bound?.apiVersion !== 'v1' || bound.kind !== 'Pod' || !bound.name) {
    return 'node requested token not bound to a pod';
  }
  if (!bound.uid) return 'node requested token with a pod binding without a uid';
  const pod = await cluster.get(pods, bound.name, namespace);
  if (!pod) throw notFound({ group: '', resource: 'pods' }, bound.name);
  if (pod.metadata.uid !== bound.uid) {
    return `the UID in the bound object reference (${bound.uid}) does not match the UID in record. The object might have been deleted and then recreated`;
  }
  if (pod.spec.nodeName !== node) return 'node requested token bound to a pod scheduled on a different node';
  const [audience = '', ...more] = audiences;
  if (more.length > 0) return 'node may only request 0 or 1 audiences';
  if (await namesAudience(pod, audience, cluster)) return undefined;
  // In an RBAC rule for this verb, the resource is the audience and the resource name is the ServiceAccount.
  const verb = 'request-serviceaccounts-token-audience';
  if (await allows(user, { verb, group: '', resource: audience, namespace, name })) return undefined;
  return `audience ${JSON.stringify(audience)} not found in pod spec volume, ${user.name} is not authorized to request tokens for this audience`;
}

/**
 * Returns true if the pod has a projected token for the audience, or a volume whose CSI driver requests tokens for it.
 */
async function namesAudience({ metadata, spec }: Pod, audience: string, cluster: ClusterReader): Promise<boolean> {
  const { volumes = [] } = spec;
  const mounts = ({ projected }: Volume): boolean =>
    projected?.sources?.some(({ serviceAccountToken: token }) => token && (token.audience ?? '') === audience) === true;
  if (volumes.some(mounts)) return true;
  for (const volume of volumes) {
    const name = await driverOf(volume, { pod: metadata.name, namespace: metadata.namespace ?? '' }, cluster);
    const driver = name === undefined ? undefined : await cluster.get(csiDrivers, name);
    if (driver?.spec.tokenRequests?.some((token) => token.audience === audience) === true) return true;
  }
  return false;
}

/**
 * Returns the name of the CSI driver of a pod's volume, following its PersistentVolumeClaim if it has one. Returns
 * undefined for a non-CSI volume.
 */
async function driverOf(
  { name, csi, ephemeral, persistentVolumeClaim: claimed }: Volume,
  { pod, namespace }: { readonly pod: string; readonly namespace: string },
  cluster: ClusterReader,
): Promise<string | undefined> {
  if (csi) return csi.driver;
  const claimName = ephemeral?.volumeClaimTemplate ? `${pod}-${name}` : claimed?.claimName;
  if (claimName === undefined) return undefined;
  const claim = await cluster.get(persistentVolumeClaims, claimName, namespace);
  const { volumeName = '' } = claim?.spec ?? {};
  const volume = await cluster.get(persistentVolumes, volumeName);
  return volume?.spec.csi?.driver;
}
