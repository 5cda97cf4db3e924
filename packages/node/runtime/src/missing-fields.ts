/**
 * Lists the Pod fields that each runtime does not fully support, as `Struct.field` of the Kubernetes API.
 * `docs/reference/pods.md` lists the same fields, and a test checks that the two lists agree.
 */
import { existsSync, readFileSync } from 'node:fs';
import { groupsPolicyField, recursiveReadOnlyField } from '@flotilla/cri';

const rejectedEverywhere: readonly string[] = ['Container.volumeDevices'];

const rejectedWithoutContainerd: readonly string[] = [
  ...rejectedEverywhere,
  'AppArmorProfile.localhostProfile',
  'SeccompProfile.localhostProfile',
];

/** The fields that each runtime rejects. If a pod sets one of these fields, none of its containers is started. */
export const findRejectedFields = {
  containerd: rejectedEverywhere,
  sandbox: rejectedWithoutContainerd,
  // The process runtime runs containers as host processes, so they cannot have separate users, groups or sysctls.
  process: [
    ...rejectedWithoutContainerd,
    'PodSpec.hostUsers',
    'PodSecurityContext.sysctls',
    groupsPolicyField,
    recursiveReadOnlyField,
  ],
} as const;

/** The fields that every runtime ignores. Kubernetes also ignores them on Linux without SELinux. */
const ignoredEverywhere: readonly string[] = [
  'PodSecurityContext.seLinuxOptions',
  'PodSecurityContext.seLinuxChangePolicy',
  'PodSecurityContext.windowsOptions',
  'SecurityContext.seLinuxOptions',
  'SecurityContext.windowsOptions',
];

const ignoredWithoutContainerd: readonly string[] = [
  ...ignoredEverywhere,
  'PodSecurityContext.appArmorProfile',
  'SecurityContext.appArmorProfile',
];

/** Returns the additional fields that the sandbox and containerd reject because this machine enforces SELinux. */
export function findSeLinuxFields(modeFile = '/sys/fs/selinux/enforce'): readonly string[] {
  const isEnforcing = existsSync(modeFile) && readFileSync(modeFile, 'utf8').startsWith('1');
  return isEnforcing ? ['PodSecurityContext.seLinuxOptions', 'SecurityContext.seLinuxOptions'] : [];
}

/** Additional fields that the sandbox runtime rejects if the kernel does not support seccomp. */
export const seccompFields: readonly string[] = ['PodSecurityContext.seccompProfile', 'SecurityContext.seccompProfile'];

/**
 * Additional fields that the sandbox runtime rejects when it runs as an unprivileged user, who cannot create mounts on
 * the host.
 */
export const rootFields: readonly string[] = ['VolumeMount.mountPropagation'];

/** Additional fields that a runtime ignores when only one user ID is available to it. */
export const groupFields: readonly string[] = ['PodSecurityContext.fsGroup', 'PodSecurityContext.supplementalGroups'];

/**
 * The fields that each runtime ignores. A pod that sets one of these fields still runs, and gets a Warning Event. Most
 * Helm charts set some of them and work without them.
 */
export const findIgnoredFields = {
  containerd: ignoredEverywhere,
  sandbox: ignoredWithoutContainerd,
  process: [
    ...ignoredWithoutContainerd,
    ...groupFields,
    ...seccompFields,
    'PodSpec.dnsConfig',
    'PodSpec.dnsPolicy',
    'PodSpec.hostAliases',
    'SecurityContext.allowPrivilegeEscalation',
    'SecurityContext.capabilities',
    'SecurityContext.privileged',
    'SecurityContext.procMount',
    'SecurityContext.readOnlyRootFilesystem',
    'PersistentVolumeClaimVolumeSource.readOnly',
    'VolumeMount.readOnly',
  ],
} as const;
