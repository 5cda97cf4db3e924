/** Finds out what the user may do, so that the dashboard offers nothing else. The API server still decides. */
import type { KubeObject, SubjectRulesReviewStatus } from '@flotilla/api';
import { qualifiedKindName } from '../objects/kinds.ts';
import { findServedResource } from './discovery.ts';
import { fetchFromServer } from './request.ts';
import { type Reader, useRepeated } from './use-repeated.ts';

export interface Permission {
  readonly verb: string;
  /** The object to which the verb applies. Its name is empty if the verb is `create`. */
  readonly object: Pick<KubeObject, 'apiVersion' | 'kind' | 'metadata'>;
  readonly subresource?: string;
}

const reviewPath = '/apis/authorization.k8s.io/v1/selfsubjectrulesreviews';

const reviewer: Reader<SubjectRulesReviewStatus> = {
  pauseMs: 30_000,
  async read(path, { show, signal }) {
    const body = JSON.stringify({ spec: { namespace: path.slice(reviewPath.length + 1) } });
    const headers = { 'content-type': 'application/json' };
    const response = await fetchFromServer(reviewPath, { method: 'POST', headers, body, signal });
    show(((await response.json()) as { status: SubjectRulesReviewStatus }).status);
  },
};

const covers = (listed: readonly string[] | undefined, ...words: readonly string[]): boolean =>
  listed?.some((one) => one === '*' || words.includes(one)) ?? false;

type Rule = NonNullable<SubjectRulesReviewStatus['resourceRules']>[number];

/** Returns true if one of the user's rules matches, or if the server can't tell. Undefined until it has answered. */
function useHasRule(namespace: string | undefined, matches: (rule: Rule) => boolean): boolean | undefined {
  const { value, problem } = useRepeated(`${reviewPath}#${namespace ?? 'default'}`, reviewer);
  if (!value) return problem === undefined ? undefined : true;
  return value.incomplete === true || (value.resourceRules ?? []).some(matches);
}

/** A hook that tells whether the user may create anything but the reviews that everybody may. */
export function useMayCreate(namespace: string | undefined): boolean | undefined {
  return useHasRule(
    namespace,
    ({ verbs, resources = [] }) => covers(verbs, 'create') && resources.some((one) => !one.startsWith('selfsubject')),
  );
}

export function useIsAllowed({ verb, object, subresource }: Permission): boolean | undefined {
  const { name, namespace } = object.metadata;
  const { group = '', plural = '' } = findServedResource(qualifiedKindName(object)) ?? {};
  const resources = subresource === undefined ? [plural] : [`${plural}/${subresource}`, `*/${subresource}`];
  return useHasRule(
    namespace,
    (rule) =>
      covers(rule.verbs, verb) &&
      covers(rule.apiGroups, group) &&
      covers(rule.resources, ...resources) &&
      (!rule.resourceNames?.length || rule.resourceNames.includes(name)),
  );
}
