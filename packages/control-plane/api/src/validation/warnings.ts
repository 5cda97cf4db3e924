/**
 * API warnings that several kinds share, with the messages of Kubernetes. A warning means that the object is accepted
 * but probably will not do what its author intended.
 */
import type { KubeObject, NodeSelector, ResourceList } from '../object.ts';
import { getOwnEntry } from '../object-rules.ts';
import { parseQuantity } from '../units/quantity.ts';
import { checkEach } from './checks.ts';
import { dnsLabelProblems } from './names.ts';

const deprecatedNodeLabels: Readonly<Record<string, string>> = {
  'app.kubernetes.io/created-by': 'deprecated since v1.9',
  'beta.kubernetes.io/arch': 'deprecated since v1.14; use "kubernetes.io/arch" instead',
  'beta.kubernetes.io/instance-type': 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
  'beta.kubernetes.io/os': 'deprecated since v1.14; use "kubernetes.io/os" instead',
  'failure-domain.beta.kubernetes.io/region': 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
  'failure-domain.beta.kubernetes.io/zone': 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
  'node-role.kubernetes.io/master': 'use "node-role.kubernetes.io/control-plane" instead',
  'scheduler.alpha.kubernetes.io/preferAvoidPods': 'deprecated since v1.22; use Taints and Tolerations instead',
};

/** Takes `[condition, warning]` pairs and returns the warnings whose condition is true. */
export function applicableWarnings(...cases: readonly (readonly [holds: boolean, text: string])[]): readonly string[] {
  return cases.filter(([holds]) => holds).map(([, text]) => text);
}

export function hasAnnotation({ metadata }: KubeObject, key: string): boolean {
  return getOwnEntry(metadata.annotations, key) !== undefined;
}

/** Returns a warning if a field refers to a deprecated node label key. */
export function nodeLabelWarnings(field: string, key: string): readonly string[] {
  const advice = getOwnEntry(deprecatedNodeLabels, key);
  return advice === undefined ? [] : [`${field}: ${key} is ${advice}`];
}

/** Returns a warning for each deprecated node label key in a map such as `nodeSelector`. */
export function nodeLabelsWarnings(path: string, labels: Readonly<Record<string, string>> = {}): readonly string[] {
  return Object.keys(labels).flatMap((key) => {
    const advice = getOwnEntry(deprecatedNodeLabels, key);
    return advice === undefined ? [] : [`${path}[${key}]: ${advice}`];
  });
}

export function nodeTermWarnings(
  { matchExpressions }: NodeSelector['nodeSelectorTerms'][number],
  path: string,
): readonly string[] {
  return checkEach(matchExpressions, `${path}.matchExpressions`, ({ key }, at) => nodeLabelWarnings(`${at}.key`, key));
}

const byteResources = ['memory', 'ephemeral-storage', 'storage'];
const nanosPerUnit = 1_000_000_000n;

/**
 * Returns a warning for each memory or storage amount that is not a whole number of bytes. For example, `100m` is a
 * tenth of a byte, and the author probably meant `100M`.
 */
export function fractionalByteWarnings(path: string, amounts: ResourceList | undefined): readonly string[] {
  return byteResources.flatMap((name) => {
    const amount = amounts?.[name];
    if (amount === undefined || parseQuantity(amount).nanos % nanosPerUnit === 0n) return [];
    return [`${path}[${name}]: fractional byte value "${amount}" is invalid, must be an integer`];
  });
}

/**
 * Returns a warning if a new object's name is not a DNS label. This is for kinds whose name becomes part of a host
 * name.
 * @param use where the name is used, for the message, such as `the Pod's hostname`.
 */
export function hostNameWarnings({ metadata }: KubeObject, use: string): readonly string[] {
  const problems = dnsLabelProblems(metadata.name);
  if (problems.length === 0) return [];
  const advice = `a DNS label is recommended: [${problems.join(' ')}]`;
  return [`metadata.name: this is used in ${use}, which can result in surprising behavior; ${advice}`];
}
