/**
 * Reads and evaluates the audit policy (`--audit-policy-file`), which selects the requests to log, their stages, and
 * the level of detail.
 */
import { type Schema, anything, boolean, list, mapping, oneOf, optional, text } from '@flotilla/base/schema';
import { type Attributes, type ResourceAttributes } from '../request/attributes.ts';
import type { User } from '../request/user.ts';
import type { FileSource } from '../config/file-source.ts';
import { readConfiguration } from '../config/files.ts';

const levels = ['None', 'Metadata', 'Request', 'RequestResponse'] as const;
export type AuditLevel = (typeof levels)[number];
const stages = ['RequestReceived', 'ResponseStarted', 'ResponseComplete', 'Panic'] as const;
export type AuditStage = (typeof stages)[number];

interface ResourceChoice {
  readonly group: string;
  readonly resources: readonly string[];
  readonly resourceNames: readonly string[];
}

interface AuditRule {
  readonly level: AuditLevel;
  readonly users: readonly string[];
  readonly userGroups: readonly string[];
  readonly verbs: readonly string[];
  readonly resources: readonly ResourceChoice[];
  readonly namespaces: readonly string[];
  readonly nonResourceURLs: readonly string[];
  readonly omitStages: readonly AuditStage[];
  readonly omitManagedFields: boolean | undefined;
}

export interface AuditPolicy {
  readonly omitStages: readonly AuditStage[];
  readonly omitManagedFields: boolean;
  /** The policy's rules. The first rule that matches a request applies. */
  readonly rules: readonly AuditRule[];
}

/** How one request is logged. */
export interface AuditDecision {
  readonly level: AuditLevel;
  readonly omitStages: readonly AuditStage[];
  readonly omitManagedFields: boolean;
}

const texts: Schema<readonly string[]> = optional(list(text(/^/, 'text'), { min: 0, max: 10_000 }), []);
const omitStages: Schema<readonly AuditStage[]> = optional(list(oneOf(stages), { min: 0, max: 10 }), []);

const schema = mapping({
  apiVersion: text(/^audit\.k8s\.io\/v1$/, 'audit.k8s.io/v1'),
  kind: text(/^Policy$/, 'Policy'),
  metadata: anything,
  omitStages,
  omitManagedFields: optional(boolean, false),
  rules: list(
    mapping({
      level: oneOf(levels),
      users: texts,
      userGroups: texts,
      verbs: texts,
      resources: optional(
        list(mapping({ group: optional(text(/^/, 'a group'), ''), resources: texts, resourceNames: texts }), {
          min: 0,
          max: 10_000,
        }),
        [],
      ),
      namespaces: texts,
      nonResourceURLs: texts,
      omitStages,
      omitManagedFields: optional(boolean),
    }),
    { min: 1, max: 10_000 },
  ),
});

/**
 * Reads and validates an audit policy file.
 * @throws OperatingError `INVALID_OPTIONS` if the file is unreadable or invalid.
 */
export function readAuditPolicy(path: string, source: FileSource): Promise<AuditPolicy> {
  return readConfiguration(path, schema, source);
}

const nothing: AuditDecision = { level: 'None', omitStages: [], omitManagedFields: false };

/**
 * Returns how a request is logged, according to the first matching rule. A request that matches no rule is not logged.
 */
export function auditDecision(policy: AuditPolicy, user: User, attributes: Attributes): AuditDecision {
  const rule = policy.rules.find((one) => matches(one, user, attributes));
  if (!rule) return nothing;
  return {
    level: rule.level,
    omitStages: [...policy.omitStages, ...rule.omitStages],
    omitManagedFields: rule.omitManagedFields ?? policy.omitManagedFields,
  };
}

function matches(rule: AuditRule, { name, groups }: User, attributes: Attributes): boolean {
  const { users, userGroups, verbs, resources, namespaces, nonResourceURLs } = rule;
  if (users.length > 0 && !users.includes(name)) return false;
  if (userGroups.length > 0 && !userGroups.some((group) => groups.includes(group))) return false;
  if (verbs.length > 0 && !verbs.includes(attributes.verb)) return false;
  if (attributes.type === 'path') {
    if (resources.length > 0 || namespaces.length > 0) return false;
    return nonResourceURLs.length === 0 || nonResourceURLs.some((url) => coversPath(url, attributes.path));
  }
  if (nonResourceURLs.length > 0) return false;
  if (namespaces.length > 0 && !namespaces.includes(attributes.namespace)) return false;
  return resources.length === 0 || resources.some((choice) => coversResource(choice, attributes));
}

function coversPath(rule: string, path: string): boolean {
  return rule.endsWith('*') ? path.startsWith(rule.slice(0, -1)) : rule === path;
}

/**
 * Returns true if a `resources` entry of an audit rule matches the request. A pattern can be `pods`, `pods/log`, or
 * `pods/*` for pods and all their subresources. An asterisk before the slash matches that subresource of every
 * resource.
 */
function coversResource({ group, resources, resourceNames }: ResourceChoice, asked: ResourceAttributes): boolean {
  if (group !== asked.group) return false;
  if (resourceNames.length > 0 && !resourceNames.includes(asked.name)) return false;
  if (resources.length === 0) return true;
  return resources.some((one) => {
    const [resource, subresource = ''] = one.split('/');
    if (one === '*') return true;
    if (resource !== '*' && resource !== asked.resource) return false;
    return subresource === asked.subresource || subresource === '*';
  });
}
