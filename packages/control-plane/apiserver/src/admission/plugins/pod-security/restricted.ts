/**
 * The checks that the Pod Security level `restricted` adds to `baseline`: a pod must drop all privileges that it does
 * not need. Violations are reported in the order of these checks.
 */
import type { PodSpec } from '@flotilla/api';
import { isSafeSeccomp, seccomp } from './baseline.ts';
import {
  type AnyContainer,
  type Check,
  type Find,
  allContainers,
  describeSetters,
  sortedUnique,
  formatNamedItems,
  namesWhere,
  quotedList,
  unlessWindows,
} from './check.ts';

const escalation: Find = (pod) => {
  const bad = namesWhere(pod, ({ securityContext }) => securityContext?.allowPrivilegeEscalation !== false);
  if (bad.length === 0) return undefined;
  return {
    reason: 'allowPrivilegeEscalation != false',
    detail: `${formatNamedItems('container', bad)} must set securityContext.allowPrivilegeEscalation=false`,
  };
};

const capabilities: Find = (pod) => {
  const keeping = namesWhere(pod, ({ securityContext }) => !securityContext?.capabilities?.drop?.includes('ALL'));
  const added = ({ securityContext }: AnyContainer): readonly string[] =>
    (securityContext?.capabilities?.add ?? []).filter((name) => name !== 'NET_BIND_SERVICE');
  const adding = namesWhere(pod, (container) => added(container).length > 0);
  const names = quotedList(sortedUnique(allContainers(pod.spec).flatMap(added)));
  const faults = [
    ...(keeping.length > 0
      ? [`${formatNamedItems('container', keeping)} must set securityContext.capabilities.drop=["ALL"]`]
      : []),
    ...(adding.length > 0
      ? [`${formatNamedItems('container', adding)} must not include ${names} in securityContext.capabilities.add`]
      : []),
  ];
  return faults.length === 0 ? undefined : { reason: 'unrestricted capabilities', detail: faults.join('; ') };
};

const allowedVolumes: ReadonlySet<string> = new Set([
  'configMap',
  'csi',
  'downwardAPI',
  'emptyDir',
  'ephemeral',
  'image',
  'persistentVolumeClaim',
  'projected',
  'secret',
]);

const volumes: Find = ({ spec }) => {
  const bad = (spec.volumes ?? []).flatMap((volume) => {
    const type = Object.entries(volume).find(([key, value]) => key !== 'name' && value !== undefined)?.[0] ?? 'unknown';
    return allowedVolumes.has(type) ? [] : [{ name: volume.name, type }];
  });
  if (bad.length === 0) return undefined;
  const types = sortedUnique(bad.map(({ type }) => type));
  const names = formatNamedItems(
    'volume',
    bad.map(({ name }) => name),
  );
  return {
    reason: 'restricted volume types',
    detail: `${names} ${bad.length === 1 ? 'uses' : 'use'} ${formatNamedItems('restricted volume type', types)}`,
  };
};

/** Requires `runAsNonRoot: true`. A container's setting overrides the setting of its pod. */
const nonRoot: Find = (pod) => {
  const said = ({ securityContext }: PodSpec | AnyContainer): boolean | undefined => securityContext?.runAsNonRoot;
  const reason = 'runAsNonRoot != true';
  const setters = describeSetters(
    said(pod.spec) === false,
    namesWhere(pod, (container) => said(container) === false),
  );
  if (setters !== undefined) return { reason, detail: `${setters} must not set securityContext.runAsNonRoot=false` };
  const silent = said(pod.spec) === true ? [] : namesWhere(pod, (container) => said(container) === undefined);
  if (silent.length === 0) return undefined;
  return {
    reason,
    detail: `pod or ${formatNamedItems('container', silent)} must set securityContext.runAsNonRoot=true`,
  };
};

const rootUser: Find = (pod) => {
  const isRoot = ({ securityContext }: PodSpec | AnyContainer): boolean => securityContext?.runAsUser === 0;
  const setters = describeSetters(isRoot(pod.spec), namesWhere(pod, isRoot));
  return setters === undefined ? undefined : { reason: 'runAsUser=0', detail: `${setters} must not set runAsUser=0` };
};

/**
 * Wraps a check so that it skips pods with `hostUsers: false`. Root in such a pod is not root on the node, and a node
 * that cannot create a user namespace does not start the pod.
 */
function unlessOwnUsers(find: Find): Find {
  return (pod) => (pod.spec.hostUsers === false ? undefined : find(pod));
}

const seccompRequired: Find = (pod) => {
  const bad = seccomp(pod);
  if (bad || isSafeSeccomp(pod.spec.securityContext?.seccompProfile?.type)) return bad;
  const silent = namesWhere(pod, ({ securityContext }) => securityContext?.seccompProfile === undefined);
  if (silent.length === 0) return undefined;
  const types = '"RuntimeDefault" or "Localhost"';
  return {
    reason: 'seccompProfile',
    detail: `pod or ${formatNamedItems('container', silent)} must set securityContext.seccompProfile.type to ${types}`,
  };
};

export const restrictedChecks: readonly Check[] = [
  {
    id: 'allowPrivilegeEscalation',
    versions: [
      [8, escalation],
      [25, unlessWindows(escalation)],
    ],
  },
  {
    id: 'capabilities_restricted',
    replaces: 'capabilities_baseline',
    versions: [
      [22, capabilities],
      [25, unlessWindows(capabilities)],
    ],
  },
  { id: 'restrictedVolumes', replaces: 'hostPathVolumes', versions: [[0, volumes]] },
  {
    id: 'runAsNonRoot',
    versions: [
      [0, nonRoot],
      [35, unlessOwnUsers(nonRoot)],
    ],
  },
  {
    id: 'runAsUser',
    versions: [
      [23, rootUser],
      [35, unlessOwnUsers(rootUser)],
    ],
  },
  {
    id: 'seccompProfile_restricted',
    replaces: 'seccompProfile_baseline',
    versions: [
      [19, seccompRequired],
      [25, unlessWindows(seccompRequired)],
    ],
  },
];
