/**
 * Checks a pod for fields that the node's runtime does not support. An ignored field causes a warning Event. A rejected
 * field keeps the containers waiting, because the pod would otherwise lack something that it needs, or run without a
 * limit that it specifies. The pod is not marked as failed, because its controller would replace it immediately, in an
 * endless loop.
 */
import {
  type Container,
  type Pod,
  type SecurityContext,
  type Volume,
  appArmorPrefix,
  podResources,
} from '@flotilla/api';
import { isRecord, memoizedWeakly } from '@flotilla/base';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { sharedLimits } from '../pod/pod-limits.ts';
import { exceededLimit } from '../pod/pod-size.ts';
import type { Waiting } from '../status/container-statuses.ts';

/** Checks one pod for unsupported fields. Each finding is recorded as an Event only once. */
export interface FieldChecks {
  /**
   * Records a warning Event for the ignored fields that the pod uses. A later call may find more fields, because
   * ephemeral containers can be added to a running pod.
   */
  warnAboutIgnored(pod: Pod): void;
  /**
   * Returns the waiting state of a container that must not start because of unsupported fields, or undefined if it may
   * start.
   */
  rejectionOf(pod: Pod, container: Container): Waiting | undefined;
}

export interface FieldChecksOptions {
  /** The fields that the runtime ignores, each qualified by its struct, e.g. `SecurityContext.privileged`. */
  readonly ignores: readonly string[];
  readonly rejects: readonly string[];
  /** The resources for which the runtime can enforce a pod-level limit that the containers share. Default: none. */
  readonly podLimits?: readonly string[] | undefined;
  /**
   * Returns the reason why the runtime cannot run pods with `hostUsers: false`, or undefined if it can. Default: such
   * pods are rejected only if `rejects` lists the field.
   */
  readonly userNamespaceProblem?: (() => string | undefined) | undefined;
  /** Pod annotations that the runtime ignores. They cause the same warning as ignored fields. Default: none. */
  readonly ignoredAnnotations?: readonly string[];
  readonly recordEvent: RecordPodEvent;
}

export function createFieldChecks(options: FieldChecksOptions): FieldChecks {
  const { ignores, ignoredAnnotations = [], recordEvent } = options;
  const reportedFields = new Set<string>();
  const reportedRejections = new Set<string>();
  // Cache the rejection message per pod, because it is the same for all containers. Only ephemeral containers have
  // separate entries.
  const messagesOf = memoizedWeakly<Pod, Map<string, string | undefined>>(() => new Map());
  const messageFor = (pod: Pod, container: Container): string | undefined => {
    const messages = messagesOf(pod);
    const key =
      pod.spec.ephemeralContainers?.some(({ name }) => name === container.name) === true ? container.name : '';
    if (!messages.has(key)) messages.set(key, rejectionMessage(pod, container, options));
    return messages.get(key);
  };
  return {
    warnAboutIgnored(pod) {
      const annotations = ignoredAnnotations
        .filter((key) => pod.metadata.annotations?.[key] !== undefined)
        .map((key) => `metadata.annotations[${key}]`);
      const fields = [...usedFields(pod, ignores), ...annotations].filter((field) => !reportedFields.has(field));
      if (fields.length === 0) return;
      for (const field of fields) reportedFields.add(field);
      const message = `The container runtime does not fully support these fields: ${fields.join(', ')}`;
      recordEvent(pod, { type: 'Warning', reason: 'FieldsIgnored', message });
    },
    rejectionOf(pod, container) {
      const message = messageFor(pod, container);
      if (message === undefined) return undefined;
      const rejection = { reason: 'FieldsRefused', message };
      if (!reportedRejections.has(message)) recordEvent(pod, { type: 'Warning', ...rejection });
      reportedRejections.add(message);
      return rejection;
    },
  };
}

function rejectionMessage(pod: Pod, container: Container, options: FieldChecksOptions): string | undefined {
  const limit = exceededLimit(pod, container);
  if (limit !== undefined) return `This node does not support pods with more than ${limit}`;
  const fields = rejectedFields(pod, container, options);
  return fields.length > 0 ? `This node does not support these fields: ${fields.join(', ')}` : undefined;
}

function rejectedFields(
  pod: Pod,
  container: Container,
  { ignores, rejects, podLimits = [], userNamespaceProblem }: FieldChecksOptions,
): readonly string[] {
  // Leave out the fields of other ephemeral containers. An ephemeral container cannot be removed, so its fields must
  // not block the other containers.
  const ephemeralContainers = (pod.spec.ephemeralContainers ?? []).map((one) =>
    one.name === container.name ? one : { name: one.name },
  );
  const usersProblem = pod.spec.hostUsers === false ? userNamespaceProblem?.() : undefined;
  // A runtime that can't prevent writes must not mount data that outlasts the pod.
  const lasting = ignores.includes('VolumeMount.readOnly') ? ['LastingMount.readOnly'] : [];
  return [
    ...usedFields({ ...pod, spec: { ...pod.spec, ephemeralContainers } }, [...rejects, ...lasting]),
    ...findUncopiedProfiles(pod, { rejectsDefault: rejects.includes('SecurityContext.appArmorProfile') }),
    ...(usersProblem === undefined ? [] : [`spec.hostUsers (${usersProblem})`]),
    ...Object.keys(podResources(pod.spec, 'limits')).filter((name) => name.startsWith('hugepages-')),
    ...sharedLimits(pod)
      .filter((name) => !podLimits.includes(name))
      .map(
        (name) =>
          `spec.resources.limits.${name} (containers can't share a limit on a node without cgroups: give each its own part of it)`,
      ),
  ];
}

/** Returns the annotations that name an AppArmor profile which no field has, as happens if the name is malformed. */
function findUncopiedProfiles(
  { metadata, spec }: Pod,
  { rejectsDefault }: { readonly rejectsDefault: boolean },
): readonly string[] {
  const isRejected = (profile = ''): boolean =>
    profile.startsWith('localhost/') || (rejectsDefault && profile === 'runtime/default');
  return [...(spec.initContainers ?? []), ...spec.containers]
    .filter(({ securityContext }) => !(securityContext?.appArmorProfile ?? spec.securityContext?.appArmorProfile))
    .filter(({ name }) => isRejected(metadata.annotations?.[appArmorPrefix + name]))
    .map(({ name }) => `metadata.annotations[${appArmorPrefix}${name}]`);
}

type Path = readonly [struct: string, object: object | undefined, path: string];

/** Field values that need no special support from the runtime, and so count as unset. */
const defaults: readonly unknown[] = [undefined, false, 0, '', 'None', 'Default', 'Merge'];

function confines(profile: unknown): boolean {
  return isRecord(profile) && profile['type'] !== 'Unconfined';
}

/** Node agents ask for the type `spc_t` to escape from SELinux's confinement. */
function confinesWithLabel(options: unknown): boolean {
  return isRecord(options) && options['type'] !== 'spc_t' && Object.values(options).some(Boolean);
}

/** Special rules for some fields. Each function returns true if the field's value needs support from the runtime. */
const rules: Readonly<Record<string, (value: unknown) => boolean>> = {
  'PodSpec.hostUsers': (value) => value === false,
  'PodSpec.dnsPolicy': (value) => value === 'None' || value === 'ClusterFirstWithHostNet',
  'PodSecurityContext.appArmorProfile': confines,
  'PodSecurityContext.seccompProfile': confines,
  'PodSecurityContext.seLinuxOptions': confinesWithLabel,
  'SecurityContext.seLinuxOptions': confinesWithLabel,
  'SecurityContext.appArmorProfile': confines,
  'SecurityContext.seccompProfile': confines,
  // The API accepts an empty profile name, which must not be treated as if no profile were set (CVE-2023-2431).
  'SeccompProfile.localhostProfile': (value) => value !== undefined,
  'VolumeMount.recursiveReadOnly': (value) => value === 'Enabled',
  'VolumeMount.mountPropagation': (value) => value === 'Bidirectional',
  'SecurityContext.allowPrivilegeEscalation': (value) => value === false,
};

/** Returns the paths at which the pod uses any of `fields`. */
function usedFields(pod: Pod, fields: readonly string[]): readonly string[] {
  const structs = structsOf(pod);
  return fields.flatMap((field) => {
    const [struct, name = ''] = field.split('.');
    return structs
      .filter(([of, object]) => of === struct && needsSupport(field, object && Reflect.get(object, name)))
      .map(([, , path]) => `${path}.${name}`);
  });
}

function needsSupport(field: string, value: unknown): boolean {
  const rule = rules[field];
  if (rule) return rule(value);
  const isEmpty = typeof value === 'object' && value !== null && Object.keys(value).length === 0;
  return !isEmpty && !defaults.includes(value);
}

function structsOf(pod: Pod): readonly Path[] {
  const { containers, initContainers = [], ephemeralContainers = [], volumes = [], securityContext } = pod.spec;
  const listed = (list: readonly Container[], path: string): Path[] =>
    list.flatMap((container, index) => structsOfContainer(pod, container, `${path}[${index}]`));
  return [
    ['PodSpec', pod.spec, 'spec'],
    ['PodSecurityContext', securityContext, 'spec.securityContext'],
    ...profilesOf(securityContext, 'spec.securityContext'),
    ...listed(initContainers, 'spec.initContainers'),
    ...listed(containers, 'spec.containers'),
    ...listed(ephemeralContainers, 'spec.ephemeralContainers'),
    ...volumes.map(({ persistentVolumeClaim: claim }, index): Path => [
      'PersistentVolumeClaimVolumeSource',
      claim,
      `spec.volumes[${index}].persistentVolumeClaim`,
    ]),
  ];
}

function structsOfContainer(pod: Pod, container: Container, path: string): Path[] {
  const { securityContext, resources, ports = [], volumeMounts = [] } = container;
  const mayBeRoot = !(securityContext?.runAsUser ?? pod.spec.securityContext?.runAsUser);
  return [
    ['Container', container, path],
    ['SecurityContext', securityContext, `${path}.securityContext`],
    ...profilesOf(securityContext, `${path}.securityContext`),
    ['Capabilities', mayBeRoot ? securityContext?.capabilities : undefined, `${path}.securityContext.capabilities`],
    ['ResourceRequirements', resources, `${path}.resources`],
    ...ports.map((port, index): Path => ['ContainerPort', port, `${path}.ports[${index}]`]),
    ...volumeMounts.flatMap((mount, index) =>
      (structsOfMounts(pod.spec).get(mount.name) ?? []).map((struct): Path => [
        struct,
        mount,
        `${path}.volumeMounts[${index}]`,
      ]),
    ),
  ];
}

function profilesOf(context: Pick<SecurityContext, 'seccompProfile'> | undefined, path: string): Path[] {
  return [['SeccompProfile', context?.seccompProfile, `${path}.seccompProfile`]];
}

/**
 * Maps each volume's name to the structs that its mounts count as. The mounts of a projected, Secret, ConfigMap or downward
 * API volume count as none: programs do not write there, so it is harmless if the runtime cannot make them read-only.
 */
const structsOfMounts = memoizedWeakly(({ volumes = [] }: Pod['spec']): ReadonlyMap<string, readonly string[]> => {
  const structsOfVolume = (one: Volume): readonly string[] => {
    if (one.projected ?? one.secret ?? one.configMap ?? one.downwardAPI) return [];
    return one.emptyDir ? ['VolumeMount'] : ['VolumeMount', 'LastingMount'];
  };
  return new Map(volumes.map((one) => [one.name, structsOfVolume(one)]));
});
