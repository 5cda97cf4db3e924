/**
 * Completes the pod-level resources (`spec.resources`) from those of the containers. This runs after admission, so that
 * it counts injected sidecars and the defaults of a LimitRange.
 */
import { maxQuantity } from '../amounts.ts';
import type { PodSpec, ResourceList } from '../object.ts';
import { formatQuantity, parseQuantity } from '../units/quantity.ts';
import { isHugePages } from '../validation/resource-names.ts';
import { totalLimits, totalRequests } from './total-requests.ts';

const isShared = (name: string): boolean => name === 'cpu' || name === 'memory';
const isPodLevel = (name: string): boolean => isShared(name) || isHugePages(name);

function only(list: ResourceList, isWanted: (name: string) => boolean): ResourceList {
  return Object.fromEntries(Object.entries(list).filter(([name]) => isWanted(name)));
}

/** Returns true if the pod has any pod-level request or limit. */
export function hasPodLevelResources({ resources }: PodSpec): boolean {
  return resources !== undefined && Object.keys({ ...resources.requests, ...resources.limits }).length > 0;
}

/** Returns a limit for each requested resource that every container limits: their total, but at least the request. */
function limitsOfContainers(spec: PodSpec, requests: ResourceList): ResourceList {
  const containers = [...spec.containers, ...(spec.initContainers ?? []), ...(spec.ephemeralContainers ?? [])];
  const isLimited = (name: string): boolean =>
    isPodLevel(name) && containers.every(({ resources }) => resources?.limits?.[name] !== undefined);
  return Object.fromEntries(
    Object.entries(only(totalLimits(spec), isLimited)).flatMap(([name, total]) => {
      const request = requests[name];
      return request ? [[name, formatQuantity(maxQuantity(parseQuantity(total), parseQuantity(request)))]] : [];
    }),
  );
}

export function withPodLevelDefaults(spec: PodSpec): PodSpec {
  if (!hasPodLevelResources(spec)) return spec;
  const given = spec.resources ?? {};
  // Huge pages can't be overcommitted, so the pod needs all that its containers may use.
  const hugePages = only(totalLimits(spec), (name) => isHugePages(name) && !given.requests?.[name]);
  const ownLimits = { ...hugePages, ...given.limits };
  const requests = { ...only(ownLimits, isPodLevel), ...only(totalRequests(spec), isShared), ...given.requests };
  const limits = { ...limitsOfContainers(spec, requests), ...ownLimits };
  const hasAny = (list: ResourceList): boolean => Object.keys(list).length > 0;
  return { ...spec, resources: { ...given, ...(hasAny(requests) && { requests }), ...(hasAny(limits) && { limits }) } };
}
