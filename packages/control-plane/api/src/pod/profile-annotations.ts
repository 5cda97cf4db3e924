/**
 * Handles the deprecated annotations that select seccomp and AppArmor profiles. The annotations must agree with the
 * fields that replaced them.
 */
import { type FieldError, collectErrors, forbidden, invalidField, quoteLikeGo } from '../field-error.ts';
import type { AppArmorProfile, Container, Pod, PodTemplateSpec, StringMap } from '../object.ts';
import { deepEqual } from '../object-rules.ts';
import { relativePathErrors } from '../validation/paths.ts';
import { allContainers } from './context.ts';

export const appArmorPrefix = 'container.apparmor.security.beta.kubernetes.io/';
const seccompPrefix = 'container.seccomp.security.alpha.kubernetes.io/';
const seccompOfPod = 'seccomp.security.alpha.kubernetes.io/pod';
const localPrefix = 'localhost/';
const useAppArmor = 'deprecated since v1.30; use the "appArmorProfile" field instead';

/** A seccomp or AppArmor profile. Both have the same fields. */
type Profile = AppArmorProfile;

/**
 * Returns true if there is any seccomp or AppArmor annotation. Few pods have one, so this lets callers skip the
 * per-container lookups.
 */
function namesProfiles(annotations: StringMap | undefined): annotations is StringMap {
  return Object.keys(annotations ?? {}).some(
    (key) => key === seccompOfPod || key.startsWith(seccompPrefix) || key.startsWith(appArmorPrefix),
  );
}

/**
 * Converts the value of an AppArmor annotation to the equivalent profile field. Returns undefined if the value is not
 * recognized.
 */
function appArmorProfileOf(text: string): Profile | undefined {
  if (text === 'unconfined') return { type: 'Unconfined' };
  if (text === 'runtime/default') return { type: 'RuntimeDefault' };
  if (!text.startsWith(localPrefix)) return undefined;
  return { type: 'Localhost', localhostProfile: text.slice(localPrefix.length) };
}

function seccompProfileOf(text: string): Profile | undefined {
  return appArmorProfileOf(text === 'docker/default' ? 'runtime/default' : text);
}

/**
 * Validates the values of the seccomp and AppArmor annotations.
 * @param path the field path of the annotations.
 */
export function profileAnnotationErrors({ metadata, spec }: PodTemplateSpec, path: string): readonly FieldError[] {
  if (!namesProfiles(metadata?.annotations)) return [];
  const names = new Set(allContainers(spec, '').map(([{ name }]) => name));
  return collectErrors(Object.entries(metadata.annotations), ([key, text]) => {
    if (key === seccompOfPod || key.startsWith(seccompPrefix)) {
      const profile = seccompProfileOf(text);
      if (!profile) return [invalidField(`${path}.${key}`, text, 'must be a valid seccomp profile')];
      return relativePathErrors(`${path}.${key}`, profile.localhostProfile ?? '');
    }
    if (!key.startsWith(appArmorPrefix)) return [];
    const [field, name] = [`${path}[${key}]`, key.slice(appArmorPrefix.length)];
    const isWellFormed = text === '' || appArmorProfileOf(text) !== undefined;
    return [
      ...(names.has(name) ? [] : [invalidField(field, name, 'container not found')]),
      ...(isWellFormed ? [] : [invalidField(field, text, `invalid AppArmor profile name: ${quoteLikeGo(text)}`)]),
    ];
  });
}

/**
 * Returns an error for each seccomp or AppArmor profile field that contradicts the corresponding annotation.
 * @param path the field path of the spec.
 */
export function profileMismatchErrors({ metadata, spec }: PodTemplateSpec, path: string): readonly FieldError[] {
  const { annotations } = metadata ?? {};
  if (!namesProfiles(annotations)) return [];
  const mismatch = (key: string, profile: Profile | undefined, holderPath: string): readonly FieldError[] => {
    const text = annotations[key];
    if (text === undefined || !profile) return [];
    const [what, field, named] = key.startsWith(appArmorPrefix)
      ? ['apparmor', 'appArmorProfile', appArmorProfileOf(text)]
      : ['seccomp', 'seccompProfile', seccompProfileOf(text)];
    const at = `${holderPath}.securityContext.${field}`;
    const mustMatch = 'in annotation and field must match';
    if (named?.type !== profile.type) return [forbidden(`${at}.type`, `${what} type ${mustMatch}`)];
    if (named.localhostProfile === profile.localhostProfile) return [];
    return [forbidden(`${at}.localhostProfile`, `${what} profile ${mustMatch}`)];
  };
  const { seccompProfile, appArmorProfile } = spec.securityContext ?? {};
  return [
    ...mismatch(seccompOfPod, seccompProfile, path),
    ...collectErrors(allContainers(spec, path), ([{ name, securityContext: own }, at]) => [
      ...mismatch(seccompPrefix + name, own?.seccompProfile, at),
      ...mismatch(appArmorPrefix + name, own?.appArmorProfile ?? appArmorProfile, at),
    ]),
  ];
}

/**
 * Copies the AppArmor annotations of a new pod to the `appArmorProfile` fields of its containers, because kubelets read
 * only the field.
 */
export function withAppArmorFields(pod: Pod): Pod {
  const { metadata, spec } = pod;
  const { annotations } = metadata;
  if (!namesProfiles(annotations) || spec.os?.name === 'windows') return pod;
  const withField = (container: Container): Container => {
    const { name, securityContext } = container;
    const profile = appArmorProfileOf(annotations[appArmorPrefix + name] ?? '');
    if (!profile || securityContext?.appArmorProfile) return container;
    const { localhostProfile: local } = profile;
    const isMalformed = local !== undefined && (local === '' || local.trim() !== local);
    if (isMalformed || deepEqual(profile, spec.securityContext?.appArmorProfile)) return container;
    return { ...container, securityContext: { ...securityContext, appArmorProfile: profile } };
  };
  const initContainers = spec.initContainers?.map(withField);
  return {
    ...pod,
    spec: { ...spec, containers: spec.containers.map(withField), ...(initContainers && { initContainers }) },
  };
}

/**
 * Returns a deprecation warning for each annotation that `withAppArmorFields` would copy to a field. Call it before the
 * copy, because afterwards the pod no longer shows that the field was missing.
 */
export function copiedAppArmorWarnings(pod: Pod): readonly string[] {
  const prepared = withAppArmorFields(pod);
  if (prepared === pod) return [];
  const unchanged = new Set(allContainers(pod.spec, '').map(([container]) => container));
  return allContainers(prepared.spec, '')
    .filter(([container]) => !unchanged.has(container))
    .map(([{ name }]) => `metadata.annotations[${appArmorPrefix}${name}]: ${useAppArmor}`);
}

/**
 * Returns a deprecation warning for each seccomp or AppArmor annotation whose replacement field is not set.
 * @param path the field path of the annotations.
 */
export function profileAnnotationWarnings({ metadata, spec }: PodTemplateSpec, path: string): readonly string[] {
  const { annotations } = metadata ?? {};
  if (!namesProfiles(annotations)) return [];
  const warned = (key: string, isReplaced: boolean, advice: string): readonly string[] =>
    isReplaced || annotations[key] === undefined ? [] : [`${path}[${key}]: ${advice}`];
  const useSeccomp = 'non-functional in v1.27+; use the "seccompProfile" field instead';
  const { seccompProfile, appArmorProfile } = spec.securityContext ?? {};
  return [
    ...warned(seccompOfPod, seccompProfile !== undefined, useSeccomp),
    ...allContainers(spec, '').flatMap(([{ name, securityContext: own }]) => [
      ...warned(seccompPrefix + name, own?.seccompProfile !== undefined, useSeccomp),
      ...warned(appArmorPrefix + name, (own?.appArmorProfile ?? appArmorProfile) !== undefined, useAppArmor),
    ]),
  ];
}
