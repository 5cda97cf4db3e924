/** Validation of pod status updates. */
import type { Container, Pod, PodStatus, ResourceStatus } from '../../object.ts';
import {
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
  type FieldError,
} from '../../field-error.ts';
import { getOwnEntry } from '../../object-rules.ts';
import { ipErrors, isDualStack } from '../../validation/addresses.ts';
import { checkEach, givenFormatted, findRepeatedIndexes, checkRange } from '../../validation/checks.ts';
import { checkImmutable, invalidAll } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { mayRestartAll, restartsAfter } from '../lifecycle.ts';
import { userIds } from './security.ts';

const ownConditions = ['PodScheduled', 'Ready', 'Initialized'];
const healths = ['Healthy', 'Unhealthy', 'Unknown'];

function conditionErrors({ conditions }: PodStatus, path: string): readonly FieldError[] {
  return checkEach(conditions, path, ({ type, observedGeneration = 0 }, at) => [
    ...(observedGeneration < 0
      ? [invalidField(`${at}.observedGeneration`, observedGeneration, 'must be a non-negative integer')]
      : []),
    ...(ownConditions.includes(type) ? [] : invalidAll(`${at}.Type`, type, qualifiedNameProblems(type))),
  ]);
}

/**
 * Rejects a status in which a terminated container is no longer terminated, unless the container may be restarted.
 * Ephemeral containers are never restarted.
 */
function revivedErrors(status: PodStatus, old: Pod): readonly FieldError[] {
  const lists = [
    ['containerStatuses', old.spec.containers],
    ['initContainerStatuses', old.spec.initContainers ?? []],
    ['ephemeralContainerStatuses', []],
  ] as const;
  const restartsAll = mayRestartAll(old);
  return lists.flatMap(([list, restartable]) => {
    // A status may list a container twice, and every entry must then be terminated.
    const notTerminated = new Set(status[list]?.filter(({ state }) => !state?.terminated).map(({ name }) => name));
    const containers = new Map(restartable.map((one) => [one.name, one]));
    return checkEach(old.status?.[list], `status.${list}`, ({ name, state, restartCount }, at) => {
      if (!state?.terminated || !notTerminated.has(name)) return [];
      const container = containers.get(name);
      if (container && (restartsAll || restartsAfter(old, container, state.terminated.exitCode, restartCount)))
        return [];
      return [forbidden(`${at}.state`, 'may not be transitioned to non-terminated state')];
    });
  });
}

function addressErrors(
  addresses: readonly { readonly ip?: string | undefined }[] | undefined,
  path: string,
): readonly FieldError[] {
  const ips = addresses?.map(({ ip = '' }) => ip) ?? [];
  return [
    ...checkEach(ips, path, (ip, at) => ipErrors(at, ip)),
    ...(ips.length > 1 && !isDualStack(ips)
      ? [invalidField(path, addresses, 'may specify no more than one IP for each IP family')]
      : []),
  ];
}

function userErrors(status: PodStatus, { spec }: Pod): readonly FieldError[] {
  return (['containerStatuses', 'initContainerStatuses', 'ephemeralContainerStatuses'] as const).flatMap((list) =>
    checkEach(status[list], `status.${list}`, ({ user }, at) => {
      const path = `${at}.user.linux`;
      if (!user?.linux) return [];
      if (spec.os?.name === 'windows') return [forbidden(path, 'cannot be set for a windows pod')];
      const { uid, gid, supplementalGroups } = user.linux;
      return [
        ...checkRange(`${path}.uid`, uid, { min: 0, max: 2 ** 32 - 1 }),
        ...checkRange(`${path}.gid`, gid, userIds),
        ...checkEach(supplementalGroups, `${path}.supplementalGroups`, (group, field) =>
          checkRange(field, group, userIds),
        ),
      ];
    }),
  );
}

/**
 * Validates `allocatedResourcesStatus`, which may report device health only for the resources and claims that the
 * container requests.
 */
function healthErrors(status: PodStatus, { spec }: Pod): readonly FieldError[] {
  const listErrors = (list: 'containerStatuses' | 'initContainerStatuses', containers: readonly Container[] = []) => {
    const byName = new Map(containers.map((one) => [one.name, reportableResources(one, status)]));
    return checkEach(status[list], `status.${list}`, ({ name, allocatedResourcesStatus }, path) =>
      checkEach(allocatedResourcesStatus, `${path}.allocatedResourcesStatus`, (allocated, at) =>
        allocatedErrors(allocated, at, byName.get(name)),
      ),
    );
  };
  return [
    ...listErrors('containerStatuses', spec.containers),
    ...listErrors('initContainerStatuses', spec.initContainers),
    ...checkEach(status.ephemeralContainerStatuses, 'status.ephemeralContainerStatuses', (one, at) =>
      one.allocatedResourcesStatus
        ? [forbidden(`${at}.allocatedResourcesStatus`, 'must not be specified in container status')]
        : [],
    ),
  ];
}

/** Returns the resource and claim names that may appear in a container's `allocatedResourcesStatus`. */
function reportableResources(
  container: Container,
  { extendedResourceClaimStatus: extended }: PodStatus,
): ReadonlySet<string> {
  const { resources } = container;
  const claims = (resources?.claims ?? []).map(({ name, request }) => `claim:${name}${request ? `/${request}` : ''}`);
  const backed = (extended?.requestMappings ?? [])
    .filter(
      ({ containerName, resourceName }) =>
        containerName === container.name && (resources?.requests?.[resourceName] ?? '0') !== '0',
    )
    .map(({ requestName }) => `claim:${extended?.resourceClaimName}/${requestName}`);
  return new Set([...Object.keys(resources?.requests ?? {}), ...claims, ...backed]);
}

/**
 * Validates one entry of `allocatedResourcesStatus`.
 * @param reportable the allowed resource names. Undefined if the container is not in the pod spec, in which case the
 *   name is not checked.
 */
function allocatedErrors(
  { name, resources }: ResourceStatus,
  path: string,
  reportable: ReadonlySet<string> | undefined,
) {
  const isClaim = name.startsWith('claim:');
  const wanted = isClaim
    ? "claims as 'claim:<claimName>/<requestName>' when container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty"
    : 'requests';
  const again = findRepeatedIndexes(resources, ({ resourceID }) => `id ${resourceID}`);
  return [
    ...(reportable && !reportable.has(name)
      ? [invalidField(`${path}.name`, name, `must match one of the container's resource ${wanted}`)]
      : []),
    ...checkEach(resources, `${path}.resources`, ({ health = '', resourceID }, at, index) => [
      ...(healths.includes(health) ? [] : [notSupported(`${at}.health`, health, healths)]),
      ...(again.has(index) ? [duplicateField(`${at}.resourceID`, resourceID)] : []),
    ]),
  ];
}

/**
 * Validates `status.resourceClaimStatuses`: each entry must name a claim from the pod spec, at most once. The node is
 * granted access to the ResourceClaims listed there.
 */
function claimErrors({ resourceClaimStatuses: statuses }: PodStatus, { spec }: Pod): readonly FieldError[] {
  const known = new Set(spec.resourceClaims?.map(({ name }) => name));
  const again = findRepeatedIndexes(statuses, ({ name }) => name);
  return checkEach(statuses, 'status.resourceClaimStatuses', ({ name, resourceClaimName }, at, index) => [
    ...(known.has(name)
      ? []
      : [invalidField(`${at}.name`, name, 'must match the name of an entry in `spec.resourceClaims`')]),
    ...(again.has(index) ? [duplicateField(`${at}.name`, name)] : []),
    ...givenFormatted(`${at}.name`, resourceClaimName, dnsSubdomainProblems),
  ]);
}

/**
 * Validates `status.extendedResourceClaimStatus`, which maps the containers' extended resource requests to the requests
 * of a ResourceClaim that the scheduler created.
 */
function extendedClaimErrors({ extendedResourceClaimStatus: claim }: PodStatus, { spec }: Pod): readonly FieldError[] {
  if (!claim) return [];
  const path = 'status.extendedResourceClaimStatus';
  const { requestMappings: mappings, resourceClaimName } = claim;
  const containers = new Map([...(spec.initContainers ?? []), ...spec.containers].map((one) => [one.name, one]));
  const again = findRepeatedIndexes(mappings, ({ containerName, requestName }) => `${containerName}/${requestName}`);
  const noContainer = 'must match the name of an entry in spec.initContainers.name or spec.containers.name';
  const noResource =
    'must match the extended resource name of an entry in spec.initContainers.resources.requests or spec.containers.resources.requests';
  return [
    ...(mappings.length === 0
      ? [requiredField(`${path}.requestMappings`, 'at least one request mapping is required')]
      : []),
    ...checkEach(mappings, `${path}.requestMappings`, ({ containerName, resourceName, requestName }, at, index) => {
      const container = containers.get(containerName);
      const isRequested = getOwnEntry(container?.resources?.requests, resourceName) !== undefined;
      return [
        ...(container ? [] : [invalidField(`${at}.containerName`, containerName, noContainer)]),
        ...(container && !isRequested ? [invalidField(`${at}.resourceName`, resourceName, noResource)] : []),
        ...givenFormatted(`${path}.requestName`, requestName, dnsLabelProblems),
        ...(again.has(index) ? [duplicateField(`${at}.containerName`, containerName)] : []),
      ];
    }),
    ...givenFormatted(`${path}.resourceClaimName`, resourceClaimName, dnsSubdomainProblems),
  ];
}

/**
 * Validates a pod status update. For example, the update may not nominate a node for a bound pod, or revive a container
 * that has terminated permanently.
 */
export function validatePodStatusUpdate({ status = {} }: Pod, oldPod: Pod): readonly FieldError[] {
  const { spec, status: old = {} } = oldPod;
  const { nominatedNodeName: nominated = '', observedGeneration = 0, hostIP = '', hostIPs = [] } = status;
  const isNominatedAnew = nominated !== '' && nominated !== old.nominatedNodeName;
  return [
    ...conditionErrors(status, 'status.conditions'),
    ...(isNominatedAnew ? invalidAll('status.nominatedNodeName', nominated, dnsSubdomainProblems(nominated)) : []),
    ...(isNominatedAnew && (spec.nodeName ?? '') !== ''
      ? [forbidden('status.nominatedNodeName', 'may not be set on pods that are already bound to a node')]
      : []),
    ...(observedGeneration < 0
      ? [invalidField('status.observedGeneration', observedGeneration, 'must be a non-negative integer')]
      : []),
    ...checkImmutable('status.qosClass', status.qosClass, old.qosClass),
    ...revivedErrors(status, oldPod),
    ...userErrors(status, oldPod),
    ...healthErrors(status, oldPod),
    ...claimErrors(status, oldPod),
    ...extendedClaimErrors(status, oldPod),
    ...addressErrors(status.podIPs, 'status.podIPs'),
    ...(hostIPs.length > 0 && hostIPs[0]?.ip !== hostIP
      ? [invalidField('status.hostIPs[0].ip', hostIPs[0]?.ip, 'must be equal to `hostIP`')]
      : []),
    ...addressErrors(hostIPs, 'status.hostIPs'),
  ];
}
