/**
 * Defines the identity of a StatefulSet's pods (its members): the ordinal, and the name, labels, hostname and volumes
 * that follow from it.
 */
import type { Pod, PodTemplateSpec, StatefulSet, Volume } from '@flotilla/api';
import { podOfTemplate } from '../ownership/pod-writer.ts';
import { revisionLabel } from '../revisions/revision-history.ts';

const podNameLabel = 'statefulset.kubernetes.io/pod-name';
const podIndexLabel = 'apps.kubernetes.io/pod-index';

/** Returns the ordinal in a pod's name, or undefined if the name does not have the form `<set>-<ordinal>`. */
export function ordinalOf(set: StatefulSet, { metadata }: Pod): number | undefined {
  const prefix = `${set.metadata.name}-`;
  const digits = metadata.name.startsWith(prefix) ? metadata.name.slice(prefix.length) : '';
  return /^(0|[1-9]\d*)$/u.test(digits) ? Number(digits) : undefined;
}

export function firstOrdinal({ spec }: StatefulSet): number {
  return spec.ordinals?.start ?? 0;
}

export function memberName({ metadata }: StatefulSet, ordinal: number): string {
  return `${metadata.name}-${ordinal}`;
}

export function claimName(
  set: StatefulSet,
  { template, ordinal }: { readonly template: string; readonly ordinal: number },
): string {
  return `${template}-${memberName(set, ordinal)}`;
}

export interface Version {
  readonly template: PodTemplateSpec;
  /** The name of the ControllerRevision that contains the template. */
  readonly revision: string;
}

/** Builds the pod with that ordinal: its name, its hostname within the Service, and its own volumes. */
export function memberPod(set: StatefulSet, ordinal: number, { template, revision }: Version): Pod {
  const name = memberName(set, ordinal);
  const pod = podOfTemplate(set, template, name);
  const claims = set.spec.volumeClaimTemplates ?? [];
  const own = claims.map(({ metadata }): Volume => {
    const persistentVolumeClaim = { claimName: claimName(set, { template: metadata.name, ordinal }) };
    return { name: metadata.name, persistentVolumeClaim };
  });
  const replaced = new Set(own.map((volume) => volume.name));
  const others = (pod.spec.volumes ?? []).filter((volume) => !replaced.has(volume.name));
  const volumes = [...own, ...others];
  return {
    ...pod,
    metadata: {
      ...pod.metadata,
      labels: { ...pod.metadata.labels, [revisionLabel]: revision, ...identityLabels(name, ordinal) },
    },
    spec: {
      ...pod.spec,
      hostname: name,
      ...(set.spec.serviceName !== '' && { subdomain: set.spec.serviceName }),
      ...(volumes.length > 0 && { volumes }),
    },
  };
}

function identityLabels(name: string, ordinal: number): Readonly<Record<string, string>> {
  return { [podNameLabel]: name, [podIndexLabel]: String(ordinal) };
}

/** Returns the pod with its identity labels restored; undefined if it still has them. */
export function withIdentity(set: StatefulSet, pod: Pod): Pod | undefined {
  const wanted = identityLabels(pod.metadata.name, ordinalOf(set, pod) ?? 0);
  const { labels = {} } = pod.metadata;
  if (Object.entries(wanted).every(([key, value]) => labels[key] === value)) return undefined;
  return { ...pod, metadata: { ...pod.metadata, labels: { ...labels, ...wanted } } };
}

export function revisionOfPod({ metadata }: Pod): string {
  return metadata.labels?.[revisionLabel] ?? '';
}
