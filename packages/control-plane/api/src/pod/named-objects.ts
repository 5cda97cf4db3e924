/**
 * Finds the Secrets, ConfigMaps, PersistentVolumeClaims and ResourceClaims that a pod references in its namespace. The
 * pod's kubelet reads only these objects.
 */
import type { Container, EphemeralContainer, Pod } from '../object.ts';
import { isMirrorPod } from './annotations.ts';

type Volume = NonNullable<Pod['spec']['volumes']>[number];

export interface NamedObjects {
  readonly secrets: ReadonlySet<string>;
  readonly configMaps: ReadonlySet<string>;
  readonly claims: ReadonlySet<string>;
  readonly resourceClaims: ReadonlySet<string>;
}

const nothing: NamedObjects = {
  secrets: new Set(),
  configMaps: new Set(),
  claims: new Set(),
  resourceClaims: new Set(),
};

const known = new WeakMap<Pod, NamedObjects>();

/**
 * Returns the names of the objects that a pod references.
 * @param pod must not be mutated afterwards, because the result is cached.
 */
export function namedObjects(pod: Pod): NamedObjects {
  const names = known.get(pod) ?? gather(pod);
  known.set(pod, names);
  return names;
}

function gather({ metadata, spec, status }: Pod): NamedObjects {
  // References in mirror pods are ignored. A kubelet creates mirror pods itself, and could otherwise grant itself
  // access to any object.
  if (isMirrorPod({ metadata })) return nothing;
  const { volumes = [], imagePullSecrets = [], resourceClaims = [] } = spec;
  const containers = [...spec.containers, ...(spec.initContainers ?? []), ...(spec.ephemeralContainers ?? [])];
  const sources = containers.flatMap(sourcesOfVariables);
  const projections = volumes.flatMap(({ projected }) => projected?.sources ?? []);
  const extended = status?.extendedResourceClaimStatus?.resourceClaimName;
  return {
    secrets: names([
      ...imagePullSecrets.map(({ name }) => name),
      ...sources.map(({ secret }) => secret),
      ...projections.map(({ secret }) => secret?.name),
      ...volumes.flatMap(secretsOfVolume),
    ]),
    configMaps: names([
      ...sources.map(({ configMap }) => configMap),
      ...projections.map(({ configMap }) => configMap?.name),
      ...volumes.map(({ configMap }) => configMap?.name),
    ]),
    claims: names(
      volumes.map(({ name, ephemeral, persistentVolumeClaim }) =>
        ephemeral ? `${metadata.name}-${name}` : persistentVolumeClaim?.claimName,
      ),
    ),
    resourceClaims: names([
      ...resourceClaims.map(({ resourceClaimName }) => resourceClaimName),
      ...(status?.resourceClaimStatuses ?? []).map(({ resourceClaimName }) => resourceClaimName),
      extended,
    ]),
  };
}

interface VariableSource {
  readonly secret: string | undefined;
  readonly configMap: string | undefined;
}

function sourcesOfVariables({ env = [], envFrom = [] }: Container | EphemeralContainer): readonly VariableSource[] {
  return [
    ...env.map(({ valueFrom }) => ({
      secret: valueFrom?.secretKeyRef?.name,
      configMap: valueFrom?.configMapKeyRef?.name,
    })),
    ...envFrom.map(({ secretRef, configMapRef }) => ({ secret: secretRef?.name, configMap: configMapRef?.name })),
  ];
}

/** Returns the names of the Secrets that a volume references, including the credentials of network storage. */
function secretsOfVolume(volume: Volume): readonly (string | undefined)[] {
  const { secret, azureFile, csi, cephfs, cinder, flexVolume, iscsi, rbd, scaleIO, storageos } = volume;
  const disks = [cephfs, cinder, flexVolume, iscsi, rbd, scaleIO, storageos];
  return [
    secret?.secretName,
    azureFile?.secretName,
    csi?.nodePublishSecretRef?.name,
    ...disks.map((disk) => disk?.secretRef?.name),
  ];
}

function names(list: readonly (string | undefined)[]): ReadonlySet<string> {
  return new Set(list.flatMap((name) => name || []));
}
