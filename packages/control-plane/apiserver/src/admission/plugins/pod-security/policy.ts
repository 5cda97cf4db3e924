/** Reads the Pod Security policy of a namespace from its labels, and finds the checks that a pod violates. */
import { type FieldError, invalidField, kubernetesVersion } from '@flotilla/api';
import { baselineChecks } from './baseline.ts';
import type { Check, Find, PodLike } from './check.ts';
import { restrictedChecks } from './restricted.ts';

export const levels = ['privileged', 'baseline', 'restricted'] as const;
export type Level = (typeof levels)[number];
const modes = ['enforce', 'audit', 'warn'] as const;
type Mode = (typeof modes)[number];

export interface Standard {
  readonly level: Level;
  /** The version of the standard: `latest`, or a Kubernetes version such as `v1.25`. */
  readonly version: string;
}

export type Policy = Readonly<Record<Mode, Standard>>;

const latestMinor = Number(kubernetesVersion.minor);
const open: Standard = { level: 'privileged', version: 'latest' };
export const openPolicy: Policy = { enforce: open, audit: open, warn: open };

export const labelPrefix = 'pod-security.kubernetes.io/';

export interface ReadPolicy {
  /** The policy that the labels select. An invalid `enforce` level is treated as `restricted`, the strictest level. */
  readonly policy: Policy;
  readonly errors: readonly FieldError[];
}

export function readPolicyLabels(
  labels: Readonly<Record<string, string>> = {},
  defaults: Policy = openPolicy,
): ReadPolicy {
  const errors: FieldError[] = [];
  const labelled = (key: string, isValid: (value: string) => boolean, expected: string): string | undefined => {
    const value = labels[labelPrefix + key];
    if (value === undefined || isValid(value)) return value;
    errors.push(invalidField(`metadata.labels[${labelPrefix}${key}]`, value, expected));
    return 'invalid';
  };
  const standardOf = (mode: Mode): Standard => {
    const level = labelled(mode, isLevel, `must be one of ${levels.join(', ')}`);
    const version = labelled(`${mode}-version`, isVersion, 'must be "latest" or "v1.x"');
    const fallback = mode === 'enforce' ? 'restricted' : 'privileged';
    return {
      level: level === undefined ? defaults[mode].level : isLevel(level) ? level : fallback,
      version: version === 'invalid' ? 'latest' : (version ?? defaults[mode].version),
    };
  };
  const [enforce, audit, warn] = [standardOf('enforce'), standardOf('audit'), standardOf('warn')];
  // The `warn` level defaults to the `enforce` level, so that the author of a Deployment is warned that its pods will
  // be rejected.
  const warnsAsEnforced = isLevel(labels[`${labelPrefix}enforce`] ?? '') && labels[`${labelPrefix}warn`] === undefined;
  if (!warnsAsEnforced || !isStricter(enforce.level, warn.level)) return { policy: { enforce, audit, warn }, errors };
  const { version } = labels[`${labelPrefix}warn-version`] === undefined ? enforce : warn;
  return { policy: { enforce, audit, warn: { level: enforce.level, version } }, errors };
}

function isLevel(text: string): text is Level {
  return levels.some((level) => level === text);
}

export function isVersion(text: string): boolean {
  return text === 'latest' || /^v1\.(0|[1-9][0-9]*)$/u.test(text);
}

/** Formats a standard for a message, including the quotes: `"baseline:latest"`. */
export function standardText({ level, version }: Standard): string {
  return JSON.stringify(`${level}:${version}`);
}

export function isStricter(a: Level, b: Level): boolean {
  return levels.indexOf(a) > levels.indexOf(b);
}

export interface Findings {
  /** The short reasons of all violations, separated by commas. For example `privileged, hostPort`. */
  readonly reasons: string;
  /** The reasons with their details: `privileged (container "a" must not set …)`. */
  readonly details: string;
}

/** Checks a pod against a Pod Security standard and returns the violations. Returns undefined if there are none. */
export function findPodSecurityViolations(standard: Standard, pod: PodLike): Findings | undefined {
  const found = findersOf(standard).flatMap((find) => find(pod) ?? []);
  if (found.length === 0) return undefined;
  return {
    reasons: found.map(({ reason }) => reason).join(', '),
    details: found.map(({ reason, detail }) => `${reason} (${detail})`).join(', '),
  };
}

const finders = new Map<string, readonly Find[]>();

function findersOf({ level, version }: Standard): readonly Find[] {
  if (level === 'privileged') return [];
  const minor = version === 'latest' ? latestMinor : Math.min(latestMinor, Number(version.slice('v1.'.length)));
  const key = `${level} ${minor}`;
  const known = finders.get(key) ?? chosen(level, minor);
  finders.set(key, known);
  return known;
}

function chosen(level: Level, minor: number): readonly Find[] {
  const findOf = ({ versions }: Check): Find | undefined => versions.findLast(([since]) => since <= minor)?.[1];
  const added = level === 'restricted' ? restrictedChecks.filter((check) => findOf(check)) : [];
  const replaced = new Set(added.map(({ replaces }) => replaces));
  return [...baselineChecks.filter(({ id }) => !replaced.has(id)), ...added].flatMap((check) => findOf(check) ?? []);
}
