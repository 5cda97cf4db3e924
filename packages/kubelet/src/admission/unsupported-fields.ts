/** Finds the fields by which a pod asks for something that its node's runtime lacks. */
import type { Container, Pod, SecurityContext, VolumeMount } from '@flotilla/api';
import { isRecord } from '@flotilla/base';

type Path = readonly [struct: string, object: object | undefined, path: string];

/** Values that ask for nothing beyond what every runtime does. */
const modest: readonly unknown[] = [undefined, false, 0, '', 'None', 'Default', 'Merge'];

function confines(profile: unknown): boolean {
  return isRecord(profile) && profile['type'] !== 'Unconfined';
}

/** Fields that have their own rule for which values ask for something. */
const asksBy: Readonly<Record<string, (value: unknown) => boolean>> = {
  'PodSpec.hostUsers': (value) => value === false,
  'PodSpec.dnsPolicy': (value) => value === 'None' || value === 'ClusterFirstWithHostNet',
  'PodSecurityContext.appArmorProfile': confines,
  'PodSecurityContext.seccompProfile': confines,
  'SecurityContext.appArmorProfile': confines,
  'SecurityContext.seccompProfile': confines,
  'VolumeMount.mountPropagation': (value) => value === 'Bidirectional',
  'SecurityContext.allowPrivilegeEscalation': (value) => value === false,
};

/** @param fields the fields with their structs, e.g. `SecurityContext.privileged`. @returns the paths of those that the pod uses */
export function askedFields(pod: Pod, fields: readonly string[]): readonly string[] {
  const structs = structsOf(pod);
  return fields.flatMap((field) => {
    const [struct, name = ''] = field.split('.');
    return structs
      .filter(([of, object]) => of === struct && asks(field, object && Reflect.get(object, name)))
      .map(([, , path]) => `${path}.${name}`);
  });
}

function asks(field: string, value: unknown): boolean {
  const isAsked = asksBy[field];
  if (isAsked) return isAsked(value);
  const isEmpty = typeof value === 'object' && value !== null && Object.keys(value).length === 0;
  return !isEmpty && !modest.includes(value);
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
      .filter((_, index) => !isMadeOfObjects(pod, volumeMounts[index])),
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

/**
 * Whether the volume's files come from API objects. No program writes to them, so it does not matter that one could.
 */
function isMadeOfObjects({ spec }: Pod, mount: VolumeMount | undefined): boolean {
  const volume = spec.volumes?.find(({ name }) => name === mount?.name);
  return (volume?.projected ?? volume?.secret ?? volume?.configMap ?? volume?.downwardAPI) !== undefined;
}
