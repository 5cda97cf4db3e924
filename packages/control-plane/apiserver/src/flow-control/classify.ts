/**
 * Classifies a request into a flow for API Priority and Fairness. The first matching FlowSchema determines the priority
 * level and the flow distinguisher.
 */
import type { FlowSchema, flowcontrolV1 } from '@flotilla/api';
import { type Attributes, type ResourceAttributes, qualifiedResource } from '../request/attributes.ts';
import { type User, limitedName } from '../request/user.ts';

export interface Flow {
  readonly schema: FlowSchema;
  /**
   * The user name or namespace that separates the flows of one FlowSchema. Requests with different values are assigned
   * to different queues.
   */
  readonly distinguisher: string;
}

export type Classify = (user: User, attributes: Attributes) => Flow | undefined;

/**
 * Returns a function that finds the flow of a request.
 * @param schemas the FlowSchemas in any order. They are tried in ascending order of `matchingPrecedence`, and then by
 *   name.
 */
export function createFlowClassifier(schemas: readonly FlowSchema[]): Classify {
  const ordered = schemas.toSorted(({ spec: a, metadata: { name } }, { spec: b, metadata: { name: other } }) => {
    return a.matchingPrecedence - b.matchingPrecedence || (name < other ? -1 : 1);
  });
  return (user, attributes) => {
    const schema = ordered.find((one) => matches(one, user, attributes));
    return schema && { schema, distinguisher: distinguisherOf(schema, user, attributes) };
  };
}

function distinguisherOf({ spec }: FlowSchema, user: User, attributes: Attributes): string {
  switch (spec.distinguisherMethod?.type) {
    case 'ByUser':
      return limitedName(user.name);
    case 'ByNamespace':
      return attributes.type === 'resource' ? attributes.namespace : '';
    default:
      return '';
  }
}

function matches({ spec }: FlowSchema, user: User, attributes: Attributes): boolean {
  return (spec.rules ?? []).some(({ subjects, resourceRules = [], nonResourceRules = [] }) => {
    if (!subjects.some((subject) => isMeant(subject, user))) return false;
    if (attributes.type === 'resource') return resourceRules.some((rule) => coversResource(rule, attributes));
    return nonResourceRules.some(({ verbs, nonResourceURLs }) => {
      return listed(verbs, attributes.verb) && nonResourceURLs.some((url) => coversPath(url, attributes.path));
    });
  });
}

const accountPrefix = 'system:serviceaccount:';

function isMeant(
  { kind, user: byName, group, serviceAccount }: flowcontrolV1.Subject,
  { name, groups }: User,
): boolean {
  switch (kind) {
    case 'User':
      return byName?.name === '*' || byName?.name === name;
    case 'Group':
      return group?.name === '*' || groups.includes(group?.name ?? '');
    case 'ServiceAccount': {
      const own = `${accountPrefix}${serviceAccount?.namespace}:`;
      return name.startsWith(own) && ['*', name.slice(own.length)].includes(serviceAccount?.name ?? '');
    }
    default:
      return false;
  }
}

type ResourceRule = NonNullable<NonNullable<FlowSchema['spec']['rules']>[number]['resourceRules']>[number];

function coversResource(rule: ResourceRule, attributes: ResourceAttributes): boolean {
  const { verb, group, resource, namespace } = attributes;
  if (!listed(rule.verbs, verb) || !listed(rule.apiGroups, group)) return false;
  if (!listed(rule.resources, qualifiedResource(attributes))) return false;
  // Authorization treats a Namespace object as being in its own namespace, but flow control treats it as
  // cluster-scoped.
  if (namespace === '' || resource === 'namespaces') return rule.clusterScope === true;
  return listed(rule.namespaces, namespace);
}

function coversPath(rule: string, path: string): boolean {
  if (rule === '*') return true;
  return rule.endsWith('/*') ? path.startsWith(rule.slice(0, -1)) : rule === path;
}

function listed(list: readonly string[], value: string): boolean {
  return list.includes('*') || list.includes(value);
}
