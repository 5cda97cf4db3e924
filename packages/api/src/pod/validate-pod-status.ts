/** Rules for the new status of a pod, given its old status. */
import type { Pod, PodStatus } from '../object.ts';
import { forbidden, invalid, type FieldError } from '../field-error.ts';
import { ipErrors, isDualStack } from '../validation/addresses.ts';
import { each } from '../validation/checks.ts';
import { immutable, invalidAll } from '../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../validation/names.ts';
import { restartsAfter } from './lifecycle.ts';

const ownConditions = ['PodScheduled', 'Ready', 'Initialized'];

function conditionErrors({ conditions }: PodStatus, path: string): readonly FieldError[] {
  return each(conditions, path, ({ type, observedGeneration = 0 }, at) => [
    ...(observedGeneration < 0
      ? [invalid(`${at}.observedGeneration`, observedGeneration, 'must be a non-negative integer')]
      : []),
    ...(ownConditions.includes(type) ? [] : invalidAll(`${at}.Type`, type, qualifiedNameProblems(type))),
  ]);
}

/** A container that ended for good stays ended. Ephemeral containers never start again. */
function revivedErrors(status: PodStatus, old: Pod): readonly FieldError[] {
  const lists = [
    ['containerStatuses', old.spec.containers],
    ['initContainerStatuses', old.spec.initContainers ?? []],
    ['ephemeralContainerStatuses', []],
  ] as const;
  return lists.flatMap(([list, restartable]) => {
    const next = new Map(status[list]?.map((one) => [one.name, one]));
    const containers = new Map(restartable.map((one) => [one.name, one]));
    return each(old.status?.[list], `status.${list}`, ({ name, state }, at) => {
      const [now, container] = [next.get(name), containers.get(name)];
      if (!state?.terminated || !now || now.state?.terminated) return [];
      if (container && restartsAfter(old, container, state.terminated.exitCode)) return [];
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
    ...each(ips, path, (ip, at) => ipErrors(at, ip)),
    ...(ips.length > 1 && !isDualStack(ips)
      ? [invalid(path, addresses, 'may specify no more than one IP for each IP family')]
      : []),
  ];
}

/** Checks a status write. For example, it cannot nominate a node for a bound pod, nor undo the end of a container. */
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
      ? [invalid('status.observedGeneration', observedGeneration, 'must be a non-negative integer')]
      : []),
    ...immutable('status.qosClass', status.qosClass, old.qosClass),
    ...revivedErrors(status, oldPod),
    ...addressErrors(status.podIPs, 'status.podIPs'),
    ...(hostIPs.length > 0 && hostIPs[0]?.ip !== hostIP
      ? [invalid('status.hostIPs[0].ip', hostIPs[0]?.ip, 'must be equal to `hostIP`')]
      : []),
    ...addressErrors(hostIPs, 'status.hostIPs'),
  ];
}
