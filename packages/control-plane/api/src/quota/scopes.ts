/** Decides which objects a ResourceQuota applies to, and which requests and limits it requires pods to specify. */
import type {
  PersistentVolumeClaim,
  KubeObject,
  Pod,
  PodAffinityTerm,
  ResourceQuota,
  ScopedResourceSelectorRequirement,
} from '../object.ts';
import { batchResources, qosClassOf } from '../pod/qos.ts';
import type { Resource } from '../resource.ts';

type Named = Pick<Resource, 'group' | 'plural'>;

/**
 * Returns true if quotas can count objects of this resource, which holds for every stored, namespaced resource. Unlike
 * in Kubernetes this includes Events, because a tenant could fill the store with them.
 */
export function isCounted({ verbs, namespaced }: Resource): boolean {
  return namespaced && verbs.includes('list');
}

/** Returns true if an object matches all scopes of a quota. Only pods and PersistentVolumeClaims can match a scope. */
export function isInScope({ spec }: Pick<ResourceQuota, 'spec'>, resource: Named, object: KubeObject): boolean {
  const asked = [
    ...(spec.scopes ?? []).map((scopeName) => ({ scopeName, operator: 'Exists' })),
    ...(spec.scopeSelector?.matchExpressions ?? []),
  ];
  if (asked.length === 0) return true;
  if (resource.group !== '') return false;
  switch (resource.plural) {
    case 'pods':
      return asked.every((requirement) => podHas(object as Pod, requirement));
    case 'persistentvolumeclaims':
      return asked.every((requirement) => claimHas(object as PersistentVolumeClaim, requirement));
    default:
      return false;
  }
}

function podHas({ spec }: Pod, requirement: ScopedResourceSelectorRequirement): boolean {
  switch (requirement.scopeName) {
    case 'Terminating':
      return spec.activeDeadlineSeconds !== undefined;
    case 'NotTerminating':
      return spec.activeDeadlineSeconds === undefined;
    case 'BestEffort':
      return qosClassOf(spec) === 'BestEffort';
    case 'NotBestEffort':
      return qosClassOf(spec) !== 'BestEffort';
    case 'PriorityClass':
      return isAmong(requirement, spec.priorityClassName === undefined ? [] : [spec.priorityClassName]);
    case 'CrossNamespacePodAffinity':
      return looksElsewhere(spec.affinity);
    default:
      return false;
  }
}

function claimHas(claim: PersistentVolumeClaim, requirement: ScopedResourceSelectorRequirement): boolean {
  return requirement.scopeName === 'VolumeAttributesClass' && isAmong(requirement, attributesClassNamesOf(claim));
}

/**
 * Returns the names of the requested, current and target VolumeAttributesClass of a PersistentVolumeClaim, as far as
 * they are set.
 */
export function attributesClassNamesOf({ spec, status }: PersistentVolumeClaim): readonly string[] {
  const { currentVolumeAttributesClassName: present, modifyVolumeStatus: change } = status ?? {};
  const names = [spec.volumeAttributesClassName, present, change?.targetVolumeAttributesClassName];
  return names.flatMap((name) => (name ? [name] : []));
}

function isAmong({ operator, values = [] }: ScopedResourceSelectorRequirement, names: readonly string[]): boolean {
  switch (operator) {
    case 'In':
      return names.some((name) => values.includes(name));
    case 'NotIn':
      return names.length === 0 || names.some((name) => !values.includes(name));
    case 'Exists':
      return names.length > 0;
    default:
      return names.length === 0;
  }
}

/** Returns true if a pod has an affinity or anti-affinity term that can select pods in other namespaces. */
function looksElsewhere(affinity: Pod['spec']['affinity']): boolean {
  const termsOf = (rules: NonNullable<typeof affinity>['podAffinity']): readonly PodAffinityTerm[] => [
    ...(rules?.requiredDuringSchedulingIgnoredDuringExecution ?? []),
    ...(rules?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ podAffinityTerm }) => podAffinityTerm),
  ];
  return [...termsOf(affinity?.podAffinity), ...termsOf(affinity?.podAntiAffinity)].some(
    ({ namespaces = [], namespaceSelector }) => namespaces.length > 0 || namespaceSelector !== undefined,
  );
}

/** The resources that each container must request or limit once a quota limits them. */
const mustBeSaid = ['cpu', 'limits.cpu', 'limits.memory', 'memory', 'requests.cpu', 'requests.memory'];

const batchResourceFor = (name: string): string => batchResources[name.endsWith('cpu') ? 'cpu' : 'memory'];

/**
 * Returns an error message that lists the requests and limits that a quota requires and a pod lacks, such as
 * `must specify cpu for: main; memory for: main`. Returns undefined if nothing is missing. A batch resource (unused
 * node capacity that is offered to batch pods) can substitute for CPU or memory, but only if the quota also limits that
 * batch resource.
 */
export function missingForQuota(limited: readonly string[], resource: Named, object: KubeObject): string | undefined {
  if (resource.group !== '' || resource.plural !== 'pods') return undefined;
  const { containers, initContainers = [], resources: ofPod } = (object as Pod).spec;
  const all = [...containers, ...initContainers];
  const required = mustBeSaid.filter((name) => limited.includes(name));
  const uncounted = required
    .map(batchResourceFor)
    .find(
      (name) =>
        !limited.includes(`requests.${name}`) && all.some(({ resources }) => resources?.requests?.[name] !== undefined),
    );
  if (uncounted !== undefined) return `the quota must limit requests.${uncounted} to admit batch pods`;
  const texts = required.flatMap((name) => {
    const side = name.startsWith('limits.') ? 'limits' : 'requests';
    const plain = name.replace(/^(?:limits|requests)\./u, '');
    if (ofPod?.[side]?.[plain] !== undefined) return [];
    const silent = all.filter(
      ({ resources }) => (resources?.[side]?.[plain] ?? resources?.[side]?.[batchResourceFor(name)]) === undefined,
    );
    const names = silent.map((container) => container.name).toSorted();
    return names.length === 0 ? [] : [`${name} for: ${names.join(',')}`];
  });
  return texts.length === 0 ? undefined : `must specify ${texts.join('; ')}`;
}
