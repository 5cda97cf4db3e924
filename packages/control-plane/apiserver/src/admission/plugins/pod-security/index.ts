/**
 * The PodSecurity admission plugin. The labels of a namespace select the Pod Security Standards that its pods must
 * meet. A pod that violates the `enforce` level is rejected, a violation of the `audit` level is recorded in the audit
 * log, and a violation of the `warn` level returns a warning. Objects that create pods, such as Deployments, are never
 * rejected.
 */
import {
  type CronJob,
  type Deployment,
  type Namespace,
  type Pod,
  type PodTemplate,
  deepEqual,
  invalidObject,
  namespaces,
  pods,
} from '@flotilla/api';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  existingNamespace,
  qualifiedName,
  admissionRejection,
} from '../../plugin.ts';
import { type AnyContainer, type PodLike, allContainers } from './check.ts';
import {
  type Policy,
  type Standard,
  isStricter,
  labelPrefix,
  readPolicyLabels,
  standardText,
  findPodSecurityViolations,
} from './policy.ts';
import { type Exemptions, type PodSecuritySettings, withDefaultLevel } from './settings.ts';

/**
 * Maps a resource to a function that returns the pod template of its objects, for resources whose template is not at
 * `spec.template`.
 */
const templates: Readonly<Record<string, (object: unknown) => PodLike | undefined>> = {
  podtemplates: (object) => asPod((object as PodTemplate).template),
  'cronjobs.batch': (object) => asPod((object as CronJob).spec.jobTemplate.spec?.template),
};
const withTemplate = [
  'replicationcontrollers',
  'deployments.apps',
  'replicasets.apps',
  'statefulsets.apps',
  'daemonsets.apps',
  'jobs.batch',
];

/** Maximum number of existing pods that are checked when the `enforce` level of a namespace becomes stricter. */
const checkedPodsMax = 3_000;

export function podSecurity(settings: PodSecuritySettings): AdmissionPlugin {
  const { defaults } = settings;
  return {
    name: 'PodSecurity',
    resources: ['namespaces', 'pods', ...Object.keys(templates), ...withTemplate],
    ...(defaults.enforce.level !== 'privileged' && {
      mutate: ({ operation, resource, subresource, object }) =>
        operation !== 'DELETE' && subresource === '' && qualifiedName(resource) === 'namespaces'
          ? withDefaultLevel(object, settings)
          : object,
    }),
    async validate(attributes, cluster) {
      const { operation, subresource, object, current, resource, namespace } = attributes;
      if (operation === 'DELETE') return;
      const name = qualifiedName(resource);
      if (name === 'namespaces') {
        await checkNamespace(attributes, cluster, settings);
        return;
      }
      const isPod = name === 'pods';
      if (subresource !== '' && !(isPod && subresource === 'ephemeralcontainers')) return;
      const { metadata } = await existingNamespace(cluster, namespace);
      const { policy } = readPolicyLabels(metadata.labels, defaults);
      const standards = isPod ? Object.values(policy) : [policy.audit, policy.warn];
      if (standards.every(({ level }) => level === 'privileged')) return;
      if (isPod && current && !isSignificant(object as Pod, current as Pod)) return;
      const pod = isPod ? (object as Pod) : (templates[name] ?? ofController)(object);
      if (!pod) return;
      const exemption = exemptionOf(settings.exemptions, attributes, pod);
      if (exemption === undefined) judge(attributes, policy, pod, isPod);
      else attributes.annotate(`${labelPrefix}exempt`, exemption);
    },
  };
}

/**
 * Returns the reason why a pod is exempt from all policies, as Kubernetes writes it in the audit log. Returns undefined
 * if the pod is not exempt.
 */
function exemptionOf(
  { namespaces: exempt, usernames, runtimeClasses }: Exemptions,
  { namespace, user }: AdmissionAttributes,
  { spec }: PodLike,
): string | undefined {
  if (exempt.includes(namespace)) return 'namespace';
  if (usernames.includes(user.name)) return 'user';
  return spec.runtimeClassName !== undefined && runtimeClasses.includes(spec.runtimeClassName)
    ? 'runtimeClass'
    : undefined;
}

function asPod(template: PodTemplate['template']): PodLike | undefined {
  return template?.spec && { metadata: template.metadata ?? {}, spec: template.spec };
}

function ofController(object: unknown): PodLike | undefined {
  return asPod((object as Deployment).spec.template);
}

function judge(attributes: AdmissionAttributes, policy: Policy, pod: PodLike, isEnforced: boolean): void {
  const { annotate, warn } = attributes;
  const told = (standard: Standard, details: string): string =>
    `violate PodSecurity ${standardText(standard)}: ${details}`;
  if (isEnforced) annotate(`${labelPrefix}enforce-policy`, `${policy.enforce.level}:${policy.enforce.version}`);
  const noted = findPodSecurityViolations(policy.audit, pod);
  if (noted) annotate(`${labelPrefix}audit-violations`, `would ${told(policy.audit, noted.details)}`);
  const enforced = isEnforced ? findPodSecurityViolations(policy.enforce, pod) : undefined;
  if (enforced) {
    throw admissionRejection(attributes, `violates PodSecurity ${standardText(policy.enforce)}: ${enforced.details}`);
  }
  const warned = findPodSecurityViolations(policy.warn, pod);
  if (warned) warn(`would ${told(policy.warn, warned.details)}`);
}

/**
 * Returns true if a pod update must be checked again, which is the case if it changes an image or a seccomp annotation,
 * or adds an ephemeral container.
 */
function isSignificant(pod: Pod, old: Pod): boolean {
  const view = ({ metadata, spec }: Pod): unknown => [
    allContainers(spec).map(({ name, image }: AnyContainer) => [name, image]),
    Object.entries(metadata.annotations ?? {}).filter(([key]) => key.includes('seccomp.security.alpha.kubernetes.io/')),
  ];
  return !deepEqual(view(pod), view(old));
}

/**
 * Validates the Pod Security labels of a namespace. If the `enforce` level becomes stricter, warnings list the existing
 * pods that violate the new level.
 */
async function checkNamespace(
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
  { defaults, exemptions }: PodSecuritySettings,
): Promise<void> {
  const { object, current, subresource, warn } = attributes;
  if (subresource !== '') return;
  const { name, labels } = object.metadata;
  const { policy, errors } = readPolicyLabels(labels, defaults);
  const { policy: old, errors: oldErrors } = readPolicyLabels(
    (current as Namespace | undefined)?.metadata.labels,
    defaults,
  );
  if (errors.length > 0 && (!current || oldErrors.length === 0)) throw invalidObject(namespaces, name, errors);
  const { enforce } = policy;
  const isSame = deepEqual(enforce, old.enforce);
  if (current && (isSame || isStricter(old.enforce.level, enforce.level) || enforce.level === 'privileged')) return;
  if (exemptions.namespaces.includes(name)) {
    const ignored = labelledStandards(policy, labels);
    if (ignored === '' || deepEqual(policy, defaults)) return;
    warn(`namespace ${JSON.stringify(name)} is exempt from Pod Security, and the policy (${ignored}) will be ignored`);
    return;
  }
  if (!current) return;
  const isExempt = ({ spec }: Pod): boolean => exemptions.runtimeClasses.includes(spec.runtimeClassName ?? '');
  const present = (await cluster.list(pods, name)).filter((pod) => !isExempt(pod));
  const checked = present.slice(0, checkedPodsMax);
  const byReasons = new Map<string, string[]>();
  for (const pod of checked) {
    const reasons = findPodSecurityViolations(enforce, pod)?.reasons;
    if (reasons !== undefined) byReasons.set(reasons, [...(byReasons.get(reasons) ?? []), pod.metadata.name]);
  }
  if (checked.length < present.length) {
    warn(
      `new PodSecurity enforce level only checked against the first ${checked.length} of ${present.length} existing pods`,
    );
  }
  if (byReasons.size === 0) return;
  warn(
    `existing pods in namespace ${JSON.stringify(name)} violate the new PodSecurity enforce level ${standardText(enforce)}`,
  );
  for (const text of [...byReasons].map(([reasons, names]) => `${listed(names)}: ${reasons}`).toSorted()) warn(text);
}

/**
 * Formats the non-privileged standards that the labels of a namespace select, for example
 * `enforce=baseline:latest, warn=restricted:v1.30`.
 */
function labelledStandards(policy: Policy, labels: Readonly<Record<string, string>> = {}): string {
  return (['enforce', 'audit', 'warn'] as const)
    .filter((mode) => policy[mode].level !== 'privileged')
    .filter((mode) => [mode, `${mode}-version`].some((key) => labels[labelPrefix + key] !== undefined))
    .map((mode) => `${mode}=${policy[mode].level}:${policy[mode].version}`)
    .join(', ');
}

function listed(names: readonly string[]): string {
  const first = names.toSorted()[0] ?? '';
  const others = names.length - 1;
  return others === 0 ? first : `${first} (and ${others} other pod${others === 1 ? '' : 's'})`;
}
