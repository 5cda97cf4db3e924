/** Validation of the security contexts of pods and containers. */
import type {
  AppArmorProfile,
  PodSecurityContext,
  PodSpec,
  SeccompProfile,
  SecurityContext,
  Sysctl,
} from '../../object.ts';
import {
  duplicateField,
  invalidField,
  requiredField,
  notSupported,
  tooLong,
  type FieldError,
} from '../../field-error.ts';
import { checkEach, knownValue, findRepeatedIndexes, checkRange } from '../../validation/checks.ts';
import { hasHostUsers } from '../context.ts';
import { relativePathErrors } from '../../validation/paths.ts';

/** The range of valid user and group IDs. */
export const userIds = { min: 0, max: 2 ** 31 - 1 };
const profileTypes = ['Localhost', 'RuntimeDefault', 'Unconfined'];

function seccompErrors(profile: SeccompProfile | undefined, path: string): readonly FieldError[] {
  if (!profile) return [];
  const { type, localhostProfile: local } = profile;
  const field = `${path}.localhostProfile`;
  const isLocal = type === 'Localhost';
  return [
    ...(type === ''
      ? [requiredField(`${path}.type`, 'type is required when seccompProfile is set')]
      : knownValue(`${path}.type`, type, profileTypes)),
    ...(isLocal && local === undefined ? [requiredField(field, 'must be set when seccomp type is Localhost')] : []),
    ...(isLocal && local !== undefined ? relativePathErrors(field, local) : []),
    ...(!isLocal && local !== undefined
      ? [invalidField(field, profile, 'can only be set when seccomp type is Localhost')]
      : []),
  ];
}

/** Maximum length of a path on Linux, in bytes. */
const pathMaxBytes = 4095;

function appArmorErrors(profile: AppArmorProfile | undefined, path: string): readonly FieldError[] {
  if (!profile) return [];
  const { type, localhostProfile: local } = profile;
  const field = `${path}.localhostProfile`;
  if (type === '') return [requiredField(`${path}.type`, 'type is required when appArmorProfile is set')];
  if (type !== 'Localhost') {
    const isKnown = profileTypes.includes(type);
    if (!isKnown) return [notSupported(`${path}.type`, type, profileTypes)];
    return local === undefined ? [] : [invalidField(field, local, 'can only be set when AppArmor type is Localhost')];
  }
  if (local === undefined || local === '') return [requiredField(field, 'must be set when AppArmor type is Localhost')];
  return [
    ...(local.trim() === local ? [] : [invalidField(field, local, 'must not be padded with whitespace')]),
    ...(local.length > pathMaxBytes ? [tooLong(field, pathMaxBytes)] : []),
  ];
}

export function validateSecurityContext(
  context: SecurityContext | undefined,
  path: string,
  spec: PodSpec,
): readonly FieldError[] {
  if (!context) return [];
  const { privileged, procMount, allowPrivilegeEscalation, capabilities } = context;
  const mayNotRise = allowPrivilegeEscalation === false;
  return [
    ...checkRange(`${path}.runAsUser`, context.runAsUser, userIds),
    ...checkRange(`${path}.runAsGroup`, context.runAsGroup, userIds),
    ...knownValue(`${path}.procMount`, procMount, ['Default', 'Unmasked']),
    ...(procMount === 'Unmasked' && hasHostUsers(spec)
      ? [invalidField(`${path}.procMount`, procMount, '`hostUsers` must be false to use `Unmasked`')]
      : []),
    ...seccompErrors(context.seccompProfile, `${path}.seccompProfile`),
    ...(mayNotRise && privileged === true
      ? [invalidField(path, context, 'cannot set `allowPrivilegeEscalation` to false and `privileged` to true')]
      : []),
    ...(mayNotRise && capabilities?.add?.includes('CAP_SYS_ADMIN')
      ? [
          invalidField(
            path,
            context,
            'cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN',
          ),
        ]
      : []),
    ...appArmorErrors(context.appArmorProfile, `${path}.appArmorProfile`),
  ];
}

const sysctlSegment = '[a-z0-9]([-_a-z0-9]*[a-z0-9])?';
const sysctlPattern = `^(${sysctlSegment}[\\./])*${sysctlSegment}$`;
const sysctlMaxLength = 253;

/**
 * Returns `hostNetwork` or `hostIPC` if the sysctl belongs to a namespace that the pod shares with the host through
 * that field. Setting such a sysctl would affect the host.
 */
function sharedSysctl(name: string, { hostNetwork, hostIPC }: PodSpec): string | undefined {
  const plain = name.replaceAll('/', '.');
  if (hostNetwork === true && plain.startsWith('net.')) return 'hostNetwork';
  const isIpc = /^(?:kernel\.(?:shm|msg|sem)|fs\.mqueue\.)/u.test(plain);
  return hostIPC === true && isIpc ? 'hostIPC' : undefined;
}

function sysctlErrors(sysctls: readonly Sysctl[] | undefined, path: string, spec: PodSpec): readonly FieldError[] {
  const again = findRepeatedIndexes(sysctls, ({ name }) => name);
  const pattern = new RegExp(sysctlPattern, 'u');
  return checkEach(sysctls, path, ({ name }, at, index) => {
    const field = `${at}.name`;
    const shared = sharedSysctl(name, spec);
    const isWrong = name.length > sysctlMaxLength || !pattern.test(name);
    const wrong = `must have at most ${sysctlMaxLength} characters and match regex ${sysctlPattern}`;
    return [
      ...(name === '' ? [requiredField(field)] : isWrong ? [invalidField(field, name, wrong)] : []),
      ...(again.has(index) ? [duplicateField(field, name)] : []),
      ...(shared === undefined ? [] : [invalidField(field, name, `may not be specified when '${shared}' is true`)]),
    ];
  });
}

function contextErrors(context: PodSecurityContext, path: string, spec: PodSpec): readonly FieldError[] {
  return [
    ...checkRange(`${path}.fsGroup`, context.fsGroup, userIds),
    ...checkRange(`${path}.runAsUser`, context.runAsUser, userIds),
    ...checkRange(`${path}.runAsGroup`, context.runAsGroup, userIds),
    ...checkEach(context.supplementalGroups, `${path}.supplementalGroups`, (group, at) =>
      checkRange(at, group, userIds),
    ),
    ...sysctlErrors(context.sysctls, `${path}.sysctls`, spec),
    ...knownValue(`${path}.fsGroupChangePolicy`, context.fsGroupChangePolicy, ['Always', 'OnRootMismatch']),
    ...seccompErrors(context.seccompProfile, `${path}.seccompProfile`),
    ...appArmorErrors(context.appArmorProfile, `${path}.appArmorProfile`),
    ...knownValue(`${path}.supplementalGroupsPolicy`, context.supplementalGroupsPolicy, ['Merge', 'Strict']),
    ...knownValue(`${path}.seLinuxChangePolicy`, context.seLinuxChangePolicy, ['MountOption', 'Recursive']),
  ];
}

export function validatePodSecurity(spec: PodSpec, path: string): readonly FieldError[] {
  return [
    ...contextErrors(spec.securityContext ?? {}, `${path}.securityContext`, spec),
    ...(spec.shareProcessNamespace === true && spec.hostPID === true
      ? [
          invalidField(
            `${path}.shareProcessNamespace`,
            true,
            'ShareProcessNamespace and HostPID cannot both be enabled',
          ),
        ]
      : []),
  ];
}
