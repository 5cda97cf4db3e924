/**
 * Finds the API objects that a pod references through its volumes, environment variables, resource claims, image pull
 * secrets or ServiceAccount.
 */
import type { Container, EphemeralContainer, PodSpec } from '@flotilla/api';

type Volume = NonNullable<PodSpec['volumes']>[number];
type Projection = NonNullable<NonNullable<Volume['projected']>['sources']>[number];

/** The volume types that reference an API object, each with the text that names the reference in an error message. */
const referencingVolumes: Readonly<Partial<Record<keyof Volume, string>>> = {
  configMap: 'configmaps (via configmap volumes)',
  secret: 'secrets (via secret volumes)',
  csi: 'csidrivers (via CSI volumes)',
  glusterfs: 'endpoints (via glusterFS volumes)',
  persistentVolumeClaim: 'persistentvolumeclaims',
  ephemeral: 'persistentvolumeclaims (via ephemeral volumes)',
  azureFile: 'secrets (via azureFile volumes)',
};

const referencingProjections: Readonly<Partial<Record<keyof Projection, string>>> = {
  configMap: 'configmaps (via projected volumes)',
  secret: 'secrets (via projected volumes)',
  serviceAccountToken: 'serviceaccounts (via projected volumes)',
  clusterTrustBundle: 'clustertrustbundles',
  podCertificate: 'podcertificates',
};

/**
 * Returns the first resource that the pod references, worded as in Kubernetes' error messages. Returns undefined if the
 * pod references no API object.
 */
export function findApiReference(spec: PodSpec): string | undefined {
  const { serviceAccountName = '', imagePullSecrets = [], resourceClaims = [], volumes = [] } = spec;
  if (serviceAccountName !== '') return 'serviceaccounts';
  if (imagePullSecrets.length > 0) return 'secrets';
  const containers = [...spec.containers, ...(spec.initContainers ?? []), ...(spec.ephemeralContainers ?? [])];
  return (
    first(containers, ofVariables) ??
    (resourceClaims.length > 0 ? 'resourceclaims' : undefined) ??
    first(volumes, ofVolume)
  );
}

function ofVariables({ env = [], envFrom = [] }: Container | EphemeralContainer): string | undefined {
  const sources = [...envFrom, ...env.map(({ valueFrom }) => valueFrom ?? {})];
  return first(sources, (source) => {
    if ('secretRef' in source || 'secretKeyRef' in source) return 'secrets';
    return 'configMapRef' in source || 'configMapKeyRef' in source ? 'configmaps' : undefined;
  });
}

function ofVolume(volume: Volume): string | undefined {
  const sources = volume.projected?.sources ?? [];
  return (
    named(volume, referencingVolumes) ??
    first(sources, (source) => named(source, referencingProjections)) ??
    ofDisk(volume)
  );
}

/** Returns `secrets` if the volume is a network disk that reads its credentials from a Secret. */
function ofDisk({ cephfs, cinder, flexVolume, iscsi, rbd, scaleIO, storageos }: Volume): string | undefined {
  const disks = [cephfs, cinder, flexVolume, iscsi, rbd, scaleIO, storageos];
  return disks.some((disk) => disk?.secretRef) ? 'secrets' : undefined;
}

function named<T extends object>(source: T, table: Readonly<Partial<Record<keyof T, string>>>): string | undefined {
  return first(Object.keys(source) as (keyof T)[], (key) => (source[key] === undefined ? undefined : table[key]));
}

function first<T>(items: readonly T[], reference: (item: T) => string | undefined): string | undefined {
  for (const item of items) {
    const found = reference(item);
    if (found !== undefined) return found;
  }
  return undefined;
}
