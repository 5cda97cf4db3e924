/** Tokens of service accounts that a kubelet may ask for: those of pods that run on its node, for audiences that such a pod names or a role grants. */
import {
  type Pod,
  type authenticationV1,
  csiDrivers,
  notFound,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
} from '@flotilla/api';
import type { AdmissionAttributes, Allows, ClusterReader } from '../plugin.ts';

type Volume = NonNullable<Pod['spec']['volumes']>[number];

/** Says why not, or undefined. @throws ApiError NotFound for a pod that is not there. */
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
  // A rule names the audience as its resource, and the account as its object.
  const verb = 'request-serviceaccounts-token-audience';
  if (await allows(user, { verb, group: '', resource: audience, namespace, name })) return undefined;
  return `audience ${JSON.stringify(audience)} not found in pod spec volume, ${user.name} is not authorized to request tokens for this audience`;
}

/** Whether the pod has a volume with a token for the audience, or one of a driver that needs such tokens. */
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

/** The driver of a volume that a container storage interface provides. */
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
