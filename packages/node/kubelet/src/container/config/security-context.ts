/** Converts a container's security context for the runtime. The container's own settings override the pod's. */
import type { AppArmorProfile, Container, Pod, SeccompProfile } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, Image, SecurityProfile } from '@flotilla/cri';
import { imageHooks } from '../../docker/hooks.ts';

type SecurityContext = NonNullable<NonNullable<ContainerConfig['linux']>['security_context']>;

export function buildSecurityContext(
  pod: Pod,
  container: Container,
  { seccompDefault }: { readonly seccompDefault: boolean },
): SecurityContext {
  const ofPod = pod.spec.securityContext ?? {};
  const own = container.securityContext ?? {};
  const username = imageHooks.userName(pod, container);
  const user = own.runAsUser ?? ofPod.runAsUser;
  const group = own.runAsGroup ?? ofPod.runAsGroup;
  const seccomp = profileOf(
    own.seccompProfile ?? ofPod.seccompProfile ?? { type: seccompDefault ? 'RuntimeDefault' : 'Unconfined' },
  );
  const apparmor = profileOf(own.appArmorProfile ?? ofPod.appArmorProfile);
  const { add = [], drop = [] } = own.capabilities ?? {};
  const { supplementalGroups = [], fsGroup } = ofPod;
  return {
    ...(user !== undefined && { run_as_user: { value: user } }),
    ...(username !== undefined && { run_as_username: username }),
    ...(group !== undefined && { run_as_group: { value: group } }),
    // Add `fsGroup` to the supplementary groups, because that group owns the pod's volumes.
    supplemental_groups: [...new Set([...supplementalGroups, ...(fsGroup === undefined ? [] : [fsGroup])])],
    ...(ofPod.supplementalGroupsPolicy === 'Strict' && { supplemental_groups_policy: 'Strict' }),
    privileged: own.privileged === true,
    capabilities: { add_capabilities: add, drop_capabilities: drop },
    readonly_rootfs: own.readOnlyRootFilesystem === true,
    no_new_privs: own.allowPrivilegeEscalation === false,
    unmasked_proc: own.privileged === true || own.procMount === 'Unmasked',
    ...(seccomp && { seccomp }),
    ...(apparmor && { apparmor }),
  };
}

function profileOf(profile: SeccompProfile | AppArmorProfile | undefined): SecurityProfile | undefined {
  if (!profile) return undefined;
  const { type, localhostProfile = '' } = profile;
  return { profile_type: type as SecurityProfile['profile_type'], localhost_ref: localhostProfile };
}

interface UserSources {
  /** The container's image. Undefined for a container that runs a host program. */
  readonly image: Image | undefined;
  /** The UID that applies if neither the pod nor the image sets one. */
  readonly defaultUser: number;
}

/** The largest uid that the API allows in `runAsUser`. */
const maxUserId = 2 ** 31 - 1;

/**
 * Enforces `runAsNonRoot`.
 * @throws OperatingError `CONTAINER_CONFIG` if the container would run as root, or if its user cannot be verified
 */
export function checkNonRoot(pod: Pod, container: Container, { image, defaultUser }: UserSources): void {
  const settings = { ...pod.spec.securityContext, ...container.securityContext };
  if (settings.runAsNonRoot !== true) return;
  const violation = (why: string): OperatingError => new OperatingError('CONTAINER_CONFIG', why);
  if (settings.runAsUser === 0) throw violation("container's runAsUser breaks non-root policy");
  if (settings.runAsUser !== undefined) return;
  if (image && image.username !== '' && image.username !== 'root') {
    throw violation(
      `container has runAsNonRoot and image has non-numeric user (${image.username}), cannot verify user is non-root`,
    );
  }
  const uid = image?.uid?.value ?? defaultUser;
  if (uid === 0) throw violation('container has runAsNonRoot and image will run as root');
  // Reject uids that are out of range, because a runtime that truncates the number to 32 bits could end up with root
  // (CVE-2024-40635).
  if (image?.uid && (uid < 0 || uid > maxUserId))
    throw violation(`container has runAsNonRoot and image has an invalid user id (${uid}): set runAsUser`);
}
