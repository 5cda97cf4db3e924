/**
 * Checks a pod for fields that the node's runtime does not support. An ignored field causes a warning event. A rejected
 * field keeps the containers waiting, because the pod would lack something it needs or run without a limit that it asks
 * for. The pod is not failed: its controller would replace it at once, in an endless loop.
 */
import { type Container, type Pod, type SecurityContext, type VolumeMount, podResources } from '@flotilla/api';
import { isRecord, memoizedWeakly } from '@flotilla/base';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { sharedLimits } from '../pod/pod-limits.ts';
import { exceededLimit } from '../pod/pod-size.ts';
import type { Waiting } from '../status/container-statuses.ts';

/** The checks of one pod. Each finding is recorded as an event only once. */
export interface FieldChecks {
  /** May find more on a later call, because ephemeral containers are added while the pod runs. */
  warnAboutIgnored(pod: Pod): void;
  /** Why the container must not start; undefined if it may. */
  rejectionOf(pod: Pod, container: Container): Waiting | undefined;
}

export interface FieldChecksOptions {
  /** Fields qualified by their struct, e.g. `SecurityContext.privileged`. */
  readonly ignores: readonly string[];
  readonly rejects: readonly string[];
  /** The resources whose limit a pod's containers can share. Default: none. */
  readonly podLimits?: readonly string[] | undefined;
  /** Says why the runtime can't give a pod `hostUsers: false`. Default: `rejects` decides. */
  readonly userNamespaceProblem?: (() => string | undefined) | undefined;
  /** Default: none. */
  readonly ignoredAnnotations?: readonly string[];
  readonly recordEvent: RecordPodEvent;
}

export function createFieldChecks(options: FieldChecksOptions): FieldChecks {
  const { ignores, ignoredAnnotations = [], recordEvent } = options;
  const reportedFields = new Set<string>();
  const reportedRejections = new Set<string>();
  // All containers of a pod get the same answer, except for the ephemeral ones.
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
  { rejects, podLimits = [], userNamespaceProblem }: FieldChecksOptions,
): readonly string[] {
  // An ephemeral container cannot be removed, so its fields must not block the other containers.
  const ephemeralContainers = (pod.spec.ephemeralContainers ?? []).map((one) =>
    one.name === container.name ? one : { name: one.name },
  );
  const usersProblem = pod.spec.hostUsers === false ? userNamespaceProblem?.() : undefined;
  return [
    ...usedFields({ ...pod, spec: { ...pod.spec, ephemeralContainers } }, rejects),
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

type Path = readonly [struct: string, object: object | undefined, path: string];

/** Values that every runtime supports. */
const defaults: readonly unknown[] = [undefined, false, 0, '', 'None', 'Default', 'Merge'];

function confines(profile: unknown): boolean {
  return isRecord(profile) && profile['type'] !== 'Unconfined';
}

/** Fields with their own rule for which values need runtime support. */
const rules: Readonly<Record<string, (value: unknown) => boolean>> = {
  'PodSpec.hostUsers': (value) => value === false,
  'PodSpec.dnsPolicy': (value) => value === 'None' || value === 'ClusterFirstWithHostNet',
  'PodSecurityContext.appArmorProfile': confines,
  'PodSecurityContext.seccompProfile': confines,
  'SecurityContext.appArmorProfile': confines,
  'SecurityContext.seccompProfile': confines,
  // The API accepts an empty name, which must not pass for no profile (CVE-2023-2431).
  'SeccompProfile.localhostProfile': (value) => value !== undefined,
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
  return [
    ['Container', container, path],
    ['SecurityContext', securityContext, `${path}.securityContext`],
    ...profilesOf(securityContext, `${path}.securityContext`),
    ['ResourceRequirements', resources, `${path}.resources`],
    ...ports.map((port, index): Path => ['ContainerPort', port, `${path}.ports[${index}]`]),
    ...volumeMounts
      .map((mount, index): Path => ['VolumeMount', mount, `${path}.volumeMounts[${index}]`])
      .filter((_, index) => !isProjected(pod, volumeMounts[index])),
  ];
}

function profilesOf(
  context: Pick<SecurityContext, 'seccompProfile' | 'appArmorProfile'> | undefined,
  path: string,
): Path[] {
  return [
    ['SeccompProfile', context?.seccompProfile, `${path}.seccompProfile`],
    ['AppArmorProfile', context?.appArmorProfile, `${path}.appArmorProfile`],
  ];
}

/** No program writes to a projected volume, so it does not matter if the runtime cannot make it read-only. */
function isProjected({ spec }: Pod, mount: VolumeMount | undefined): boolean {
  return mount !== undefined && projectedVolumes(spec).has(mount.name);
}

const projectedVolumes = memoizedWeakly(({ volumes = [] }: Pod['spec']): ReadonlySet<string> => {
  const projected = volumes.filter((one) => one.projected ?? one.secret ?? one.configMap ?? one.downwardAPI);
  return new Set(projected.map(({ name }) => name));
});
