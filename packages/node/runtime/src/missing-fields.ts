/**
 * Lists the Pod fields that each runtime does not fully support, as `Struct.field` of the Kubernetes API.
 * `docs/reference/pods.md` lists the same fields, and a test checks that the two lists agree.
 */
import { existsSync, readFileSync } from 'node:fs';
import { groupsPolicyField, recursiveReadOnlyField } from '@flotilla/cri';

const rejectedEverywhere: readonly string[] = ['Container.volumeDevices'];

const appArmorFields: readonly string[] = ['PodSecurityContext.appArmorProfile', 'SecurityContext.appArmorProfile'];

const rejectedWithoutContainerd: readonly string[] = [
  ...rejectedEverywhere,
  ...appArmorFields,
  'SeccompProfile.localhostProfile',
];

/** The fields that each runtime rejects. If a pod sets one of these fields, none of its containers is started. */
export const findRejectedFields = {
  containerd: rejectedEverywhere,
  sandbox: rejectedWithoutContainerd,
  // The process runtime runs containers as host processes, so they cannot have separate users, groups, sysctls or mounts.
  process: [
    ...rejectedWithoutContainerd,
    'PodSpec.hostUsers',
    'PodSecurityContext.sysctls',
    groupsPolicyField,
    recursiveReadOnlyField,
    'PersistentVolumeClaimVolumeSource.readOnly',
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

/** Returns the additional fields that the sandbox and containerd reject because this machine enforces SELinux. */
export function findSeLinuxFields(modeFile = '/sys/fs/selinux/enforce'): readonly string[] {
  const isEnforcing = existsSync(modeFile) && readFileSync(modeFile, 'utf8').startsWith('1');
  return isEnforcing ? ['PodSecurityContext.seLinuxOptions', 'SecurityContext.seLinuxOptions'] : [];
}

/** Returns the additional fields that containerd rejects because this machine has no AppArmor. */
export function findAppArmorFields(flagFile = '/sys/module/apparmor/parameters/enabled'): readonly string[] {
  return existsSync(flagFile) && readFileSync(flagFile, 'utf8').startsWith('Y') ? [] : appArmorFields;
}

/**
 * Returns the additional fields that the process runtime rejects if it only stands in for the sandbox. Ignoring them
 * would let a container change the machine. Only root's processes have capabilities to drop.
 */
export function findFallbackFields(uid: number | undefined): readonly string[] {
  return ['SecurityContext.readOnlyRootFilesystem', ...(uid === 0 ? ['Capabilities.drop'] : [])];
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
  sandbox: ignoredEverywhere,
  process: [
    ...ignoredEverywhere,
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
    // The kubelet rejects this field instead for every volume that outlasts the pod.
    'VolumeMount.readOnly',
  ],
} as const;
