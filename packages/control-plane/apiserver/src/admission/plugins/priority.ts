/**
 * The Priority admission plugin sets the priority of a new pod or PodGroup from its PriorityClass. One that names no class gets the
 * priority of the default class, or 0 if there is no default class.
 */
import { type Pod, type PodGroup, type PriorityClass, priorityClasses } from '@flotilla/api';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  admissionRejection,
  isCreation,
} from '../plugin.ts';

type Urgency = Pick<PriorityClass, 'value' | 'preemptionPolicy'> & { readonly className: string | undefined };

export const priority: AdmissionPlugin = {
  name: 'Priority',
  resources: ['pods', 'podgroups.scheduling.k8s.io', 'priorityclasses.scheduling.k8s.io'],
  async mutate(attributes, cluster) {
    const { object, current, operation, resource, subresource } = attributes;
    if (resource.resource === 'podgroups' && isCreation(attributes)) return withGroupPriority(attributes, cluster);
    if (resource.resource !== 'pods' || subresource !== '' || operation === 'DELETE') return object;
    const pod = object as Pod;
    if (current) return withKeptUrgency(pod, current as Pod);
    const { value, preemptionPolicy, className } = await urgencyOf(pod, attributes, cluster);
    checkGiven(attributes, pod, { value, preemptionPolicy });
    return {
      ...pod,
      spec: {
        ...pod.spec,
        priority: value,
        preemptionPolicy,
        ...(className !== undefined && { priorityClassName: className }),
      },
    } as Pod;
  },
  /** Rejects a PriorityClass with `globalDefault` if another class is already the default. */
  async validate(attributes, cluster) {
    const { object, operation, resource, subresource } = attributes;
    if (resource.resource !== 'priorityclasses' || operation === 'DELETE' || subresource !== '') return;
    if ((object as PriorityClass).globalDefault !== true) return;
    const other = await defaultClass(cluster);
    if (!other || (operation === 'UPDATE' && other.metadata.name === object.metadata.name)) return;
    throw admissionRejection(
      attributes,
      `PriorityClass ${other.metadata.name} is already marked as default. Only one default can exist`,
    );
  },
};

/**
 * Copies `priority` and `preemptionPolicy` from the old pod if an update omits them. Admission set these fields, so
 * they are missing when a client sends its original manifest again.
 */
function withKeptUrgency(pod: Pod, { spec: old }: Pod): Pod {
  const { priority: value = old.priority, preemptionPolicy = old.preemptionPolicy } = pod.spec;
  const kept = { ...(value !== undefined && { priority: value }), ...(preemptionPolicy && { preemptionPolicy }) };
  return { ...pod, spec: { ...pod.spec, ...kept } };
}

async function withGroupPriority(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<PodGroup> {
  const group = attributes.object as PodGroup;
  const { value, className } = await urgencyOf(group, attributes, cluster);
  const { priority: given = value } = group.spec;
  if (given !== value) {
    throw admissionRejection(
      attributes,
      `priority set in the pod group (${given}) must match the priority computed (${value}) based on the priority class set in the spec`,
    );
  }
  return {
    ...group,
    spec: { ...group.spec, priority: value, ...(className !== undefined && { priorityClassName: className }) },
  };
}

async function urgencyOf(
  { spec }: Pod | PodGroup,
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<Urgency> {
  const { priorityClassName: className = '' } = spec;
  const found = className === '' ? await defaultClass(cluster) : await cluster.get(priorityClasses, className);
  if (!found && className !== '')
    throw admissionRejection(attributes, `no PriorityClass with name ${className} was found`);
  return {
    value: found?.value ?? 0,
    preemptionPolicy: found?.preemptionPolicy ?? 'PreemptLowerPriority',
    className: found?.metadata.name,
  };
}

/** Rejects a pod that sets `priority` or `preemptionPolicy` to a value that differs from its PriorityClass. */
function checkGiven(
  attributes: AdmissionAttributes,
  { spec }: Pod,
  { value, preemptionPolicy = '' }: Pick<Urgency, 'value' | 'preemptionPolicy'>,
): void {
  const computed = (result: string | number): string =>
    `must not be provided in pod spec; priority admission controller computed ${result} from the given PriorityClass name`;
  if (spec.priority !== undefined && spec.priority !== value) {
    throw admissionRejection(attributes, `the integer value of priority (${spec.priority}) ${computed(value)}`);
  }
  if (spec.preemptionPolicy !== undefined && spec.preemptionPolicy !== preemptionPolicy) {
    throw admissionRejection(
      attributes,
      `the string value of PreemptionPolicy (${spec.preemptionPolicy}) ${computed(preemptionPolicy)}`,
    );
  }
}

/**
 * Returns the default PriorityClass. If there are several, because two API servers each created one at the same time,
 * returns the class with the lowest priority.
 */
async function defaultClass(cluster: ClusterReader): Promise<PriorityClass | undefined> {
  const defaults = (await cluster.list(priorityClasses)).filter(({ globalDefault }) => globalDefault === true);
  return defaults.toSorted((a, b) => a.value - b.value)[0];
}
