/** Finds the pod spec of a pod or workload, and the objects that the spec refers to. */
import type { Container, KubeObject, PodSpec } from '@flotilla/api';
import { type Reference, isKind } from './kinds.ts';

export const resourceClaimKind = 'ResourceClaim.resource.k8s.io';
export const claimTemplateKind = 'ResourceClaimTemplate.resource.k8s.io';
export const podGroupKind = 'PodGroup.scheduling.k8s.io';

export function podSpecOf(object: KubeObject): PodSpec | undefined {
  if (isKind(object, 'Pod')) return object.spec;
  if (isKind(object, 'CronJob')) return object.spec.jobTemplate?.spec?.template?.spec;
  return isKind(object, 'Deployment', 'StatefulSet', 'DaemonSet', 'ReplicaSet', 'Job')
    ? object.spec.template?.spec
    : undefined;
}

export function allContainers(spec: PodSpec | undefined): readonly Container[] {
  return [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])];
}

export interface Dependency extends Reference {
  /** Describes how the pod uses the object, for example "mounted at /data". */
  readonly how: string;
}

/**
 * Returns the claims, ConfigMaps, Secrets, PodGroup and ServiceAccount that a pod or workload uses. An object that is
 * used in two ways is listed twice.
 */
export function findDependencies(object: KubeObject): readonly Dependency[] {
  const spec = podSpecOf(object);
  const containers = allContainers(spec);
  const mounts = containers.flatMap(({ volumeMounts }) => volumeMounts ?? []);
  const found: Dependency[] = [];
  const add = (how: string, names: Record<string, string | undefined>): void => {
    for (const [kind, name] of Object.entries(names))
      if (name) found.push({ kind, namespace: object.metadata.namespace, name, how });
  };
  for (const { name, persistentVolumeClaim, ephemeral, configMap, secret, projected } of spec?.volumes ?? []) {
    const paths = new Set(mounts.filter((mount) => mount.name === name).map(({ mountPath }) => mountPath));
    const how = paths.size > 0 ? `mounted at ${[...paths].join(', ')}` : `as volume ${name}`;
    const claim =
      ephemeral && isKind(object, 'Pod') ? `${object.metadata.name}-${name}` : persistentVolumeClaim?.claimName;
    add(how, { PersistentVolumeClaim: claim, ConfigMap: configMap?.name, Secret: secret?.secretName });
    for (const source of projected?.sources ?? [])
      add(how, { ConfigMap: source.configMap?.name, Secret: source.secret?.name });
  }
  for (const { configMapRef, secretRef } of containers.flatMap(({ envFrom }) => envFrom ?? []))
    add('as environment', { ConfigMap: configMapRef?.name, Secret: secretRef?.name });
  for (const { name, valueFrom } of containers.flatMap(({ env }) => env ?? []))
    add(`as variable ${name}`, { ConfigMap: valueFrom?.configMapKeyRef?.name, Secret: valueFrom?.secretKeyRef?.name });
  for (const { name } of spec?.imagePullSecrets ?? []) add('for image pulls', { Secret: name });
  const generated = isKind(object, 'Pod') ? object.status?.resourceClaimStatuses : undefined;
  for (const { name, resourceClaimName, resourceClaimTemplateName } of spec?.resourceClaims ?? []) {
    const claim = resourceClaimName ?? generated?.find((one) => one.name === name)?.resourceClaimName;
    add(`as devices ${name}`, { [resourceClaimKind]: claim, [claimTemplateKind]: resourceClaimTemplateName });
  }
  add('as its group', { [podGroupKind]: spec?.schedulingGroup?.podGroupName });
  add('for API access', { ServiceAccount: spec?.serviceAccountName });
  return found;
}

/** Describes how a pod or workload uses an object. Returns an empty string if it does not. */
export function describeUse(user: KubeObject, { kind, name = '' }: Reference): string {
  const uses = findDependencies(user).filter((one) => one.kind === kind && one.name === name);
  // A StatefulSet's claims are named TEMPLATE-STATEFULSET-ORDINAL, and outlive its pods.
  const templates =
    kind === 'PersistentVolumeClaim' && isKind(user, 'StatefulSet') ? user.spec.volumeClaimTemplates : [];
  const [, stem, ordinal] = /^(.*)-(0|[1-9]\d*)$/.exec(name) ?? [];
  const isOwn = templates?.some(({ metadata }) => `${metadata?.name}-${user.metadata.name}` === stem);
  return [...uses.map(({ how }) => how), ...(isOwn ? [`as a volume of replica ${ordinal}`] : [])].join('; ');
}
