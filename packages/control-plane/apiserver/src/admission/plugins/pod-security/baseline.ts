/**
 * The checks of the Pod Security level `baseline`, which block the known ways for a pod to take over its node.
 * Violations are reported in the order of these checks.
 */
import type { LifecycleHandler, PodSpec, Probe } from '@flotilla/api';
import {
  type AnyContainer,
  type Check,
  type Find,
  type PodLike,
  allContainers,
  describeSetters,
  sortedUnique,
  formatNamedItems,
  namesWhere,
  quotedList,
} from './check.ts';

const harmlessCapabilities = new Set([
  'AUDIT_WRITE',
  'CHOWN',
  'DAC_OVERRIDE',
  'FOWNER',
  'FSETID',
  'KILL',
  'MKNOD',
  'NET_BIND_SERVICE',
  'SETFCAP',
  'SETGID',
  'SETPCAP',
  'SETUID',
  'SYS_CHROOT',
]);

const appArmor: Find = (pod) => {
  const isBad = (type: string | undefined): type is string =>
    type !== undefined && type !== 'RuntimeDefault' && type !== 'Localhost';
  const ofPod = pod.spec.securityContext?.appArmorProfile?.type;
  const typeOf = ({ securityContext }: AnyContainer): string | undefined => securityContext?.appArmorProfile?.type;
  const annotations = Object.entries(pod.metadata.annotations ?? {})
    .filter(([key]) => key.startsWith('container.apparmor.security.beta.kubernetes.io/'))
    .filter(([, profile]) => profile !== '' && profile !== 'runtime/default' && !profile.startsWith('localhost/'))
    .map(([key, profile]) => `${key}=${JSON.stringify(profile)}`)
    .toSorted();
  const setters = [
    describeSetters(
      isBad(ofPod),
      namesWhere(pod, (container) => isBad(typeOf(container))),
    ),
    annotations.length === 0 ? undefined : `annotation${annotations.length === 1 ? '' : 's'}`,
  ].filter((setter) => setter !== undefined);
  if (setters.length === 0) return undefined;
  const values = [...sortedUnique([ofPod, ...allContainers(pod.spec).map(typeOf)].filter(isBad)), ...annotations];
  return {
    reason: `forbidden AppArmor profile${values.length === 1 ? '' : 's'}`,
    detail: `${setters.join(' and ')} must not set AppArmor profile type to ${quotedList(values)}`,
  };
};

const capabilities: Find = (pod) => {
  const added = ({ securityContext }: AnyContainer): readonly string[] =>
    (securityContext?.capabilities?.add ?? []).filter((name) => !harmlessCapabilities.has(name));
  const bad = namesWhere(pod, (container) => added(container).length > 0);
  if (bad.length === 0) return undefined;
  const names = quotedList(sortedUnique(allContainers(pod.spec).flatMap(added)));
  return {
    reason: 'non-default capabilities',
    detail: `${formatNamedItems('container', bad)} must not include ${names} in securityContext.capabilities.add`,
  };
};

const hostNamespaces: Find = ({ spec }) => {
  const shared = (['hostNetwork', 'hostPID', 'hostIPC'] as const).filter((key) => spec[key] === true);
  if (shared.length === 0) return undefined;
  return { reason: 'host namespaces', detail: shared.map((key) => `${key}=true`).join(', ') };
};

const hostPaths: Find = ({ spec }) => {
  const names = (spec.volumes ?? []).filter(({ hostPath }) => hostPath !== undefined).map(({ name }) => name);
  return names.length === 0 ? undefined : { reason: 'hostPath volumes', detail: formatNamedItems('volume', names) };
};

const hostPorts: Find = (pod) => {
  const portsOf = (container: AnyContainer): readonly string[] =>
    ('ports' in container ? (container.ports ?? []) : []).flatMap(({ hostPort = 0 }) =>
      hostPort === 0 ? [] : [String(hostPort)],
    );
  const bad = namesWhere(pod, (container) => portsOf(container).length > 0);
  if (bad.length === 0) return undefined;
  const ports = sortedUnique(allContainers(pod.spec).flatMap(portsOf));
  const uses = `${bad.length === 1 ? 'uses' : 'use'} hostPort${ports.length === 1 ? '' : 's'}`;
  return { reason: 'hostPort', detail: `${formatNamedItems('container', bad)} ${uses} ${ports.join(', ')}` };
};

/**
 * Finds probes and lifecycle hooks that set a `host`. They would make the node send a request to any address that the
 * pod's author chooses.
 */
const probedHosts: Find = (pod) => {
  const hostsOf = (container: AnyContainer): readonly string[] => {
    const { livenessProbe, readinessProbe, startupProbe, lifecycle } = container;
    const asked: readonly (Probe | LifecycleHandler | undefined)[] = [
      livenessProbe,
      readinessProbe,
      startupProbe,
      lifecycle?.postStart,
      lifecycle?.preStop,
    ];
    return asked.flatMap((handler) => [handler?.httpGet?.host ?? '', handler?.tcpSocket?.host ?? '']).filter(Boolean);
  };
  const bad = namesWhere(pod, (container) => hostsOf(container).length > 0);
  if (bad.length === 0) return undefined;
  const hosts = formatNamedItems('probe or lifecycle host', sortedUnique(allContainers(pod.spec).flatMap(hostsOf)));
  const uses = bad.length === 1 ? 'uses' : 'use';
  return { reason: 'probe or lifecycle host', detail: `${formatNamedItems('container', bad)} ${uses} ${hosts}` };
};

const privileged: Find = (pod) => {
  const bad = namesWhere(pod, ({ securityContext }) => securityContext?.privileged === true);
  if (bad.length === 0) return undefined;
  return {
    reason: 'privileged',
    detail: `${formatNamedItems('container', bad)} must not set securityContext.privileged=true`,
  };
};

const procMount: Find = (pod) => {
  const mountOf = ({ securityContext }: AnyContainer): string => securityContext?.procMount ?? 'Default';
  const bad = namesWhere(pod, (container) => mountOf(container) !== 'Default');
  if (bad.length === 0) return undefined;
  const types = sortedUnique(
    allContainers(pod.spec)
      .map(mountOf)
      .filter((type) => type !== 'Default'),
  );
  return {
    reason: 'procMount',
    detail: `${formatNamedItems('container', bad)} must not set securityContext.procMount to ${quotedList(types)}`,
  };
};

function seLinux(allowedTypes: readonly string[]): Find {
  return (pod) => {
    type Options = NonNullable<PodSpec['securityContext']>['seLinuxOptions'];
    const isBad = (options: Options): boolean =>
      !allowedTypes.includes(options?.type ?? '') || Boolean(options?.user) || Boolean(options?.role);
    const all = [pod.spec, ...allContainers(pod.spec)].map(({ securityContext }) => securityContext?.seLinuxOptions);
    const setters = describeSetters(
      isBad(all[0]),
      namesWhere(pod, ({ securityContext }) => isBad(securityContext?.seLinuxOptions)),
    );
    if (setters === undefined) return undefined;
    const types = sortedUnique(
      all.map((options) => options?.type ?? '').filter((type) => !allowedTypes.includes(type)),
    );
    const faults = [
      ...(types.length > 0 ? [formatNamedItems('type', types)] : []),
      ...(all.some((options) => options?.user) ? ['user may not be set'] : []),
      ...(all.some((options) => options?.role) ? ['role may not be set'] : []),
    ];
    return {
      reason: 'seLinuxOptions',
      detail: `${setters} set forbidden securityContext.seLinuxOptions: ${faults.join('; ')}`,
    };
  };
}

const seccompAnnotations: Find = ({ metadata, spec }) => {
  const keys = [
    'seccomp.security.alpha.kubernetes.io/pod',
    ...allContainers(spec).map(({ name }) => `container.seccomp.security.alpha.kubernetes.io/${name}`),
  ];
  const isBad = (profile: string): boolean =>
    profile !== 'runtime/default' && profile !== 'docker/default' && !profile.startsWith('localhost/');
  const bad = keys.flatMap((key) => {
    const profile = metadata.annotations?.[key];
    return profile === undefined || !isBad(profile) ? [] : [`${key}=${JSON.stringify(profile)}`];
  });
  if (bad.length === 0) return undefined;
  const word = `annotation${bad.length === 1 ? '' : 's'}`;
  return { reason: 'seccompProfile', detail: `forbidden ${word} ${sortedUnique(bad).join(', ')}` };
};

export function isSafeSeccomp(type: string | undefined): boolean {
  return type === 'RuntimeDefault' || type === 'Localhost';
}

export const seccomp: Find = (pod: PodLike) => {
  const typeOf = ({ securityContext }: PodSpec | AnyContainer): string | undefined =>
    securityContext?.seccompProfile?.type;
  const isBad = (type: string | undefined): type is string => type !== undefined && !isSafeSeccomp(type);
  const setters = describeSetters(
    isBad(typeOf(pod.spec)),
    namesWhere(pod, (container) => isBad(typeOf(container))),
  );
  if (setters === undefined) return undefined;
  const types = sortedUnique([pod.spec, ...allContainers(pod.spec)].map(typeOf).filter(isBad));
  return {
    reason: 'seccompProfile',
    detail: `${setters} must not set securityContext.seccompProfile.type to ${quotedList(types)}`,
  };
};

const sysctls = {
  since0: [
    'kernel.shm_rmid_forced',
    'net.ipv4.ip_local_port_range',
    'net.ipv4.tcp_syncookies',
    'net.ipv4.ping_group_range',
    'net.ipv4.ip_unprivileged_port_start',
  ],
  since27: ['net.ipv4.ip_local_reserved_ports'],
  since29: [
    'net.ipv4.tcp_keepalive_time',
    'net.ipv4.tcp_fin_timeout',
    'net.ipv4.tcp_keepalive_intvl',
    'net.ipv4.tcp_keepalive_probes',
  ],
  since32: ['net.ipv4.tcp_rmem', 'net.ipv4.tcp_wmem'],
};

function unsafeSysctls(...safe: readonly (readonly string[])[]): Find {
  const names = new Set(safe.flat());
  return ({ spec }) => {
    const bad = (spec.securityContext?.sysctls ?? []).map(({ name }) => name).filter((name) => !names.has(name));
    return bad.length === 0 ? undefined : { reason: 'forbidden sysctls', detail: bad.join(', ') };
  };
}

const hostProcess: Find = (pod) => {
  const isSet = ({ securityContext }: PodSpec | AnyContainer): boolean =>
    securityContext?.windowsOptions?.hostProcess === true;
  const setters = describeSetters(isSet(pod.spec), namesWhere(pod, isSet));
  if (setters === undefined) return undefined;
  return { reason: 'hostProcess', detail: `${setters} must not set securityContext.windowsOptions.hostProcess=true` };
};

const containerTypes = ['', 'container_t', 'container_init_t', 'container_kvm_t'];
const { since0, since27, since29, since32 } = sysctls;

export const baselineChecks: readonly Check[] = [
  { id: 'appArmorProfile', versions: [[0, appArmor]] },
  { id: 'capabilities_baseline', versions: [[0, capabilities]] },
  { id: 'hostNamespaces', versions: [[0, hostNamespaces]] },
  { id: 'hostPathVolumes', versions: [[0, hostPaths]] },
  { id: 'hostPorts', versions: [[0, hostPorts]] },
  { id: 'hostProbesAndHostLifecycle', versions: [[34, probedHosts]] },
  { id: 'privileged', versions: [[0, privileged]] },
  { id: 'procMount', versions: [[0, procMount]] },
  {
    id: 'seLinuxOptions',
    versions: [
      [0, seLinux(containerTypes)],
      [31, seLinux([...containerTypes, 'container_engine_t'])],
    ],
  },
  {
    id: 'seccompProfile_baseline',
    versions: [
      [0, seccompAnnotations],
      [19, seccomp],
    ],
  },
  {
    id: 'sysctls',
    versions: [
      [0, unsafeSysctls(since0)],
      [27, unsafeSysctls(since0, since27)],
      [29, unsafeSysctls(since0, since27, since29)],
      [32, unsafeSysctls(since0, since27, since29, since32)],
    ],
  },
  { id: 'windowsHostProcess', versions: [[0, hostProcess]] },
];
