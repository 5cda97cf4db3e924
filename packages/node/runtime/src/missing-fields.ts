/**
 * Pod fields that a runtime does not fully support, named by their structs in the Kubernetes API. `docs/pods.md` lists
 * the same fields, and a test compares the two.
 */

const rejectedEverywhere: readonly string[] = [
  'PodSpec.resourceClaims',
  'PodSecurityContext.supplementalGroupsPolicy',
  'Container.volumeDevices',
  'ResourceRequirements.claims',
];

const rejectedWithoutContainerd: readonly string[] = [
  ...rejectedEverywhere,
  'AppArmorProfile.localhostProfile',
  'SeccompProfile.localhostProfile',
];

/** A pod that sets one of these is rejected: none of its containers is started. */
export const findRejectedFields = {
  containerd: rejectedEverywhere,
  sandbox: rejectedWithoutContainerd,
  // Containers are host processes, so their users and sysctls would be the machine's.
  process: [...rejectedWithoutContainerd, 'PodSpec.hostUsers', 'PodSecurityContext.sysctls'],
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
  'SecurityContext.appArmorProfile',
];

/** Fields that the sandbox also rejects on a kernel without seccomp. */
export const seccompFields: readonly string[] = ['PodSecurityContext.seccompProfile', 'SecurityContext.seccompProfile'];

/** Fields that the sandbox also rejects for an ordinary user, who can't mount anything on the machine. */
export const rootFields: readonly string[] = ['VolumeMount.mountPropagation'];

/** Fields that a runtime also ignores when it has only one uid. */
export const groupFields: readonly string[] = ['PodSecurityContext.fsGroup', 'PodSecurityContext.supplementalGroups'];

/** A pod that sets one of these runs, with a warning event. Most charts set some of them and work without them. */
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
