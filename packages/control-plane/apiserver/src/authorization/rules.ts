/** Evaluates RBAC policy rules: whether a rule allows an action, and whether one set of rules covers another. */
import type { rbacV1 } from '@flotilla/api';
import { type Attributes, qualifiedResource } from '../request/attributes.ts';

export type Rule = rbacV1.PolicyRule;

/**
 * For each field of a rule, a function that returns true if the field's list contains a value or a wildcard that
 * matches the value.
 */
const covers: Readonly<Record<keyof Rule, (list: readonly string[], value: string) => boolean>> = {
  verbs: lists,
  apiGroups: lists,
  resources: coversResource,
  resourceNames: (names, name) => names.length === 0 || names.includes(name),
  nonResourceURLs: (urls, path) => urls.some((url) => coversPath(url, path)),
};

export function ruleAllows(rule: Rule, attributes: Attributes): boolean {
  if (!covers.verbs(rule.verbs, attributes.verb)) return false;
  const { apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } = rule;
  if (attributes.type === 'path') return covers.nonResourceURLs(nonResourceURLs, attributes.path);
  return (
    covers.apiGroups(apiGroups, attributes.group) &&
    covers.resources(resources, qualifiedResource(attributes)) &&
    covers.resourceNames(resourceNames, attributes.name)
  );
}

function lists(list: readonly string[], value: string): boolean {
  return list.includes(value) || list.includes('*');
}

/**
 * Returns true if a rule's `resources` list matches a resource. `*` matches all resources and subresources. `*` before
 * a slash matches that subresource of every resource.
 */
function coversResource(list: readonly string[], resource: string): boolean {
  if (lists(list, resource)) return true;
  const slash = resource.indexOf('/');
  return slash >= 0 && list.includes(`*${resource.slice(slash)}`);
}

function coversPath(rule: string, path: string): boolean {
  return rule === path || (rule.endsWith('*') && path.startsWith(rule.replace(/(?<!\*)\*+$/, '')));
}

/**
 * Yields the actions that `wanted` allows and `own` does not, as rules with one verb and one target each. The rules are
 * yielded lazily, because their number is the product of the lengths of a rule's lists.
 * @param spend called with the cost of each comparison before it is made. It may throw to stop the search.
 */
export function* missingRules(
  own: readonly Rule[],
  wanted: readonly Rule[],
  spend: (steps: number) => void = () => undefined,
): Generator<Rule, void> {
  const covering = (rules: readonly Rule[], field: keyof Rule, value: string): readonly Rule[] => {
    spend(1);
    return rules.filter(({ [field]: list = [] }) => {
      spend(1 + list.length + (value.length >> 6));
      return covers[field](list, value);
    });
  };
  /**
   * Yields each target (resource, named object or URL) of a rule, together with the rules in `own` that match that
   * target.
   */
  function* things(rule: Rule): Generator<readonly [Omit<Rule, 'verbs'>, readonly Rule[]], void> {
    const { apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } = rule;
    for (const group of apiGroups) {
      const inGroup = covering(own, 'apiGroups', group);
      for (const resource of resources) {
        const [thing, named] = [
          { apiGroups: [group], resources: [resource] },
          covering(inGroup, 'resources', resource),
        ];
        if (resourceNames.length === 0) yield [thing, named.filter((one) => (one.resourceNames ?? []).length === 0)];
        for (const name of resourceNames)
          yield [{ ...thing, resourceNames: [name] }, covering(named, 'resourceNames', name)];
      }
    }
    for (const url of nonResourceURLs) yield [{ nonResourceURLs: [url] }, covering(own, 'nonResourceURLs', url)];
  }
  for (const rule of wanted) {
    for (const [thing, named] of things(rule)) {
      for (const verb of rule.verbs) if (covering(named, 'verbs', verb).length === 0) yield { ...thing, verbs: [verb] };
    }
  }
}

/** Formats rules for an error message. Rules that differ only in their verb are merged. */
export function ruleTexts(rules: readonly Rule[]): readonly string[] {
  const verbsOf = new Map<string, string[]>();
  const listed = (name: string, list: readonly string[] = []): readonly string[] =>
    list.length === 0 ? [] : [`${name}:${quotedList(list)}`];
  for (const { verbs, apiGroups, resources, resourceNames, nonResourceURLs } of rules) {
    const thing = [
      ...listed('APIGroups', apiGroups),
      ...listed('Resources', resources),
      ...listed('NonResourceURLs', nonResourceURLs),
      ...listed('ResourceNames', resourceNames),
    ].join(', ');
    verbsOf.set(thing, [...(verbsOf.get(thing) ?? []), ...verbs]);
  }
  return [...verbsOf].map(([thing, verbs]) => `{${thing}, Verbs:${quotedList(verbs)}}`).sort();
}

/** Formats a list of strings like Go's `%q`, for example `["a" "b"]`. */
export function quotedList(list: readonly string[]): string {
  return `[${list.map((text) => JSON.stringify(text)).join(' ')}]`;
}
