/**
 * Fields of pods that a runtime can't honour, or not wholly, by their structs in Kubernetes' API. `docs/pods.md` says
 * the same in words, and a test compares the two.
 */

const refusedEverywhere: readonly string[] = [
  'PodSpec.hostUsers',
  'PodSpec.resourceClaims',
  'PodSecurityContext.supplementalGroupsPolicy',
  'Container.volumeDevices',
  'ResourceRequirements.claims',
];

const refusedWithoutContainerd: readonly string[] = [
  ...refusedEverywhere,
  'PodSecurityContext.sysctls',
  'AppArmorProfile.localhostProfile',
  'SeccompProfile.localhostProfile',
];

/** No container of a pod that asks for one of these is started. */
export const rejectedFieldsOf = {
  containerd: refusedEverywhere,
  sandbox: [...refusedWithoutContainerd, 'PodSpec.hostIPC', 'PodSpec.hostPID', 'VolumeMount.mountPropagation'],
  // Containers are processes of the machine, which have its processes and mounts anyway.
  process: refusedWithoutContainerd,
} as const;

/** Kubernetes ignores these too, on Linux without SELinux. */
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
  'PodSecurityContext.seccompProfile',
  'SecurityContext.appArmorProfile',
  'SecurityContext.privileged',
  'SecurityContext.seccompProfile',
];

/** The fields that a runtime with a single user ignores too. */
export const groupFields: readonly string[] = ['PodSecurityContext.fsGroup', 'PodSecurityContext.supplementalGroups'];

/** A pod that asks for one of these runs, and its owner is told. Most charts set some of them, and work without. */
export const ignoredFieldsOf = {
  containerd: ignoredEverywhere,
  sandbox: ignoredWithoutContainerd,
  process: [
    ...ignoredWithoutContainerd,
    ...groupFields,
    'PodSpec.dnsConfig',
    'PodSpec.dnsPolicy',
    'PodSpec.hostAliases',
    'SecurityContext.allowPrivilegeEscalation',
    'SecurityContext.capabilities',
    'SecurityContext.procMount',
    'SecurityContext.readOnlyRootFilesystem',
    'PersistentVolumeClaimVolumeSource.readOnly',
    'VolumeMount.readOnly',
  ],
} as const;
