/**
 * The LimitRanger admission plugin, which enforces the LimitRanges of a namespace. It sets default requests and limits
 * on containers, and rejects pods and PersistentVolumeClaims whose resources are outside the allowed range.
 */
import {
  type Container,
  type LimitRange,
  type LimitRangeItem,
  type PersistentVolumeClaim,
  type Pod,
  type ResourceList,
  compareQuantities,
  isTerminating,
  limitRanges,
  parseQuantity,
  podResources,
} from '@flotilla/api';
import { type AdmissionAttributes, type AdmissionPlugin, isCreation, admissionRejection } from '../plugin.ts';

const annotation = 'kubernetes.io/limit-ranger';

/** The requests and limits of a container, a pod or a PersistentVolumeClaim. */
interface Amounts {
  readonly requests: ResourceList;
  readonly limits: ResourceList;
}

export const limitRanger: AdmissionPlugin = {
  name: 'LimitRanger',
  configuredBy: limitRanges,
  resources: ['pods', 'persistentvolumeclaims'],
  async mutate(attributes, cluster) {
    const { object, resource, namespace } = attributes;
    if (!isCreation(attributes) || resource.resource !== 'pods') return object;
    const ranges = await cluster.list(limitRanges, namespace);
    return ranges.reduce(withDefaults, object as Pod);
  },
  async validate(attributes, cluster) {
    const { object, resource, namespace } = attributes;
    if (!concerns(attributes)) return;
    const ranges = await cluster.list(limitRanges, namespace);
    const check = (item: LimitRangeItem): readonly string[] =>
      resource.resource === 'pods'
        ? podProblems(item, object as Pod)
        : claimProblems(item, object as PersistentVolumeClaim);
    for (const { spec } of ranges) {
      const problems = [...new Set(spec.limits.flatMap(check))];
      const [first, ...more] = problems;
      if (first !== undefined)
        throw admissionRejection(attributes, more.length === 0 ? first : `[${problems.join(', ')}]`);
    }
  },
};

/**
 * Returns true if the request can change resource amounts: a create, a resize of a pod, or an update of a
 * PersistentVolumeClaim.
 */
function concerns({ operation, resource, subresource, current }: AdmissionAttributes): boolean {
  if (operation === 'CREATE') return subresource === '';
  // A terminating claim is not checked, so that its finalizers can be removed even if it violates the current
  // LimitRanges.
  if (operation === 'DELETE' || (current && isTerminating(current) && subresource === '')) return false;
  return subresource === (resource.resource === 'pods' ? 'resize' : '');
}

function withDefaults(pod: Pod, { spec: { limits: items } }: LimitRange): Pod {
  const ofContainers = items.filter(({ type }) => type === 'Container');
  const defaultsOf = (list: 'defaultRequest' | 'default'): ResourceList =>
    Object.fromEntries(ofContainers.flatMap((item) => Object.entries(item[list] ?? {})));
  const [requests, limits] = [defaultsOf('defaultRequest'), defaultsOf('default')];
  if (Object.keys(requests).length + Object.keys(limits).length === 0) return pod;

  const notes: string[] = [];
  const filled = (container: Container): Container => {
    const { resources } = container;
    const added = (name: 'request' | 'limit', defaults: ResourceList, own: ResourceList = {}): ResourceList => {
      const missing = Object.keys(defaults).filter((key) => own[key] === undefined);
      if (missing.length > 0) notes.push(`${missing.toSorted().join(', ')} ${name} for container ${container.name}`);
      return { ...defaults, ...own };
    };
    const all = {
      requests: added('request', requests, resources?.requests),
      limits: added('limit', limits, resources?.limits),
    };
    return { ...container, resources: { ...resources, ...all } };
  };
  const { containers, initContainers } = pod.spec;
  const spec = {
    ...pod.spec,
    containers: containers.map(filled),
    ...(initContainers && { initContainers: initContainers.map(filled) }),
  };
  if (notes.length === 0) return pod;
  const annotations = { ...pod.metadata.annotations, [annotation]: `LimitRanger plugin set: ${notes.join('; ')}` };
  return { ...pod, metadata: { ...pod.metadata, annotations }, spec };
}

function podProblems(item: LimitRangeItem, { spec }: Pod): readonly string[] {
  switch (item.type) {
    case 'Container':
      return [...spec.containers, ...(spec.initContainers ?? [])].flatMap(({ resources }) =>
        problems(item, { requests: resources?.requests ?? {}, limits: resources?.limits ?? {} }),
      );
    case 'Pod': {
      // The pod overhead is excluded from the LimitRange check, because it is set by the RuntimeClass.
      const { overhead: _, ...own } = spec;
      return problems(item, { requests: podResources(own, 'requests'), limits: podResources(own, 'limits') });
    }
    default:
      return [];
  }
}

function claimProblems(item: LimitRangeItem, { spec }: PersistentVolumeClaim): readonly string[] {
  if (item.type !== 'PersistentVolumeClaim') return [];
  const requests = spec.resources?.requests ?? {};
  // Both the minimum and the maximum are checked against the claim's `resources.requests`, because a claim has no
  // limits.
  return [
    ...bounds(item.min).flatMap(([name, min]) => belowMin({ item, name, bound: min }, { requests, limits: {} })),
    ...bounds(item.max).flatMap(([name, max]) =>
      isAbove(requests[name] ?? '0', max)
        ? [`maximum ${name} usage per ${item.type} is ${max}, but request is ${requests[name] ?? '0'}`]
        : [],
    ),
  ];
}

function bounds(list: ResourceList | undefined): readonly (readonly [name: string, bound: string])[] {
  return Object.entries(list ?? {}).toSorted(([a], [b]) => (a < b ? -1 : 1));
}

interface Bound {
  readonly item: LimitRangeItem;
  readonly name: string;
  readonly bound: string;
}

function problems(item: LimitRangeItem, amounts: Amounts): readonly string[] {
  return [
    ...bounds(item.min).flatMap(([name, bound]) => belowMin({ item, name, bound }, amounts)),
    ...bounds(item.max).flatMap(([name, bound]) => aboveMax({ item, name, bound }, amounts)),
    ...bounds(item.maxLimitRequestRatio).flatMap(([name, bound]) => aboveRatio({ item, name, bound }, amounts)),
  ];
}

function belowMin({ item, name, bound }: Bound, { requests, limits }: Amounts): readonly string[] {
  const [request, limit] = [requests[name], limits[name]];
  const rule = `minimum ${name} usage per ${item.type} is ${bound}`;
  if (request === undefined) return [`${rule}.  No request is specified`];
  if (isAbove(bound, request)) return [`${rule}, but request is ${request}`];
  return limit !== undefined && isAbove(bound, limit) ? [`${rule}, but limit is ${limit}`] : [];
}

function aboveMax({ item, name, bound }: Bound, { requests, limits }: Amounts): readonly string[] {
  const [request, limit] = [requests[name], limits[name]];
  const rule = `maximum ${name} usage per ${item.type} is ${bound}`;
  if (limit === undefined) return [`${rule}.  No limit is specified`];
  if (isAbove(limit, bound)) return [`${rule}, but limit is ${limit}`];
  return request !== undefined && isAbove(request, bound) ? [`${rule}, but request is ${request}`] : [];
}

function aboveRatio({ item, name, bound }: Bound, { requests, limits }: Amounts): readonly string[] {
  const [request, limit] = [nanosOf(requests[name]), nanosOf(limits[name])];
  const rule = `${name} max limit to request ratio per ${item.type} is ${bound}`;
  if (request === 0n) return [`${rule}, but no request is specified or request is 0`];
  if (limit === 0n) return [`${rule}, but no limit is specified or limit is 0`];
  if (limit * 1_000_000_000n <= request * nanosOf(bound)) return [];
  return [`${rule}, but provided ratio is ${(Number(limit) / Number(request)).toFixed(6)}`];
}

function nanosOf(amount = '0'): bigint {
  return parseQuantity(amount).nanos;
}

function isAbove(a: string, b: string): boolean {
  return compareQuantities(parseQuantity(a), parseQuantity(b)) > 0;
}
