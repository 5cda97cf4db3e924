/**
 * Decides whether a webhook or policy applies to a request, based on its resource rules, namespace selector and object
 * selector.
 */
import {
  type admissionregistrationV1 as v1,
  type Kind,
  type KubeObject,
  type LabelSelector,
  matchesLabels,
  compileLabelSelector,
} from '@flotilla/api';
import { type AdmissionAttributes, type ClusterReader, existingNamespace } from '../plugin.ts';
import { shownIn } from './shown.ts';

export interface Matching {
  readonly rules: readonly v1.NamedRuleWithOperations[];
  /** Exclusion rules. A request that matches one of them is skipped, even if it also matches `rules`. */
  readonly excluded?: readonly v1.NamedRuleWithOperations[] | undefined;
  /**
   * With `Exact`, a rule must name the API version of the request. Otherwise a rule for any version of the same
   * resource matches.
   */
  readonly matchPolicy: string | undefined;
  readonly namespaceSelector: LabelSelector | undefined;
  readonly objectSelector: LabelSelector | undefined;
}

/** Resources that the API's webhooks and policies never apply to. Otherwise a policy could block its own removal. */
const exempt = new Set([
  'validatingadmissionpolicies',
  'validatingadmissionpolicybindings',
  'mutatingadmissionpolicies',
  'mutatingadmissionpolicybindings',
]);

const has = (values: readonly string[] | undefined, value: string): boolean =>
  values?.some((one) => one === '*' || one === value) === true;

function namesResource(resources: readonly string[] | undefined, plural: string, subresource: string): boolean {
  return (resources ?? []).some((resource) => {
    const [owner = '', part = ''] = resource.split('/');
    return has([owner], plural) && has([part], subresource);
  });
}

function ruleFits(rule: v1.NamedRuleWithOperations, kind: Kind, attributes: AdmissionAttributes): boolean {
  const { operation, subresource, name } = attributes;
  const { resourceNames = [] } = rule;
  const scope = kind.namespaced ? 'Namespaced' : 'Cluster';
  return (
    has([rule.scope ?? '*'], scope) &&
    has(rule.operations, operation) &&
    has(rule.apiGroups, kind.group) &&
    has(rule.apiVersions, kind.version) &&
    namesResource(rule.resources, kind.plural, subresource) &&
    (resourceNames.length === 0 || resourceNames.includes(name))
  );
}

/**
 * Returns the API version in which the rules match the request, preferring the request's own version. Returns undefined
 * if no rule matches.
 */
function wantedVersion(
  rules: readonly v1.NamedRuleWithOperations[],
  matchPolicy: string | undefined,
  attributes: AdmissionAttributes,
): Kind | undefined {
  const { kind } = attributes;
  if (rules.some((rule) => ruleFits(rule, kind, attributes))) return kind;
  if (matchPolicy === 'Exact') return undefined;
  return kind.resource.versions.find((other) => rules.some((rule) => ruleFits(rule, other, attributes)));
}

const isEmpty = ({ matchLabels, matchExpressions }: LabelSelector): boolean =>
  Object.keys(matchLabels ?? {}).length + (matchExpressions ?? []).length === 0;

async function namespaceFits(
  selector: LabelSelector | undefined,
  { resource, subresource, operation, namespace, object, current }: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<boolean> {
  if (!selector || isEmpty(selector)) return true;
  const isNamespace = resource.group === '' && resource.resource === 'namespaces';
  if (!isNamespace && namespace === '') return true;
  // A write to a subresource of a Namespace is matched against the stored labels. Otherwise the client could bypass the
  // webhook by omitting the label that selects it.
  const own = operation === 'DELETE' || subresource !== '' ? (current ?? object) : object;
  const found = isNamespace ? own : await existingNamespace(cluster, namespace);
  return matchesLabels(compileLabelSelector(selector), found.metadata.labels);
}

async function objectFits(selector: LabelSelector | undefined, attributes: AdmissionAttributes): Promise<boolean> {
  if (!selector || isEmpty(selector)) return true;
  const requirements = compileLabelSelector(selector);
  const fits = (one: Partial<KubeObject> | null): boolean =>
    one?.metadata !== undefined && matchesLabels(requirements, one.metadata.labels);
  const { object, oldObject } = await shownIn(attributes.kind, attributes);
  return fits(object) || fits(oldObject);
}

/**
 * Returns the API version in which a webhook or policy receives the request's objects, or undefined if it does not
 * apply to the request.
 */
export async function matchedVersion(
  { rules, excluded = [], matchPolicy, namespaceSelector, objectSelector }: Matching,
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<Kind | undefined> {
  if (attributes.subject.type === 'consequence') return undefined;
  const { group, resource } = attributes.resource;
  if (group === 'admissionregistration.k8s.io' && exempt.has(resource) && !cluster.listsStaticManifests)
    return undefined;
  if (wantedVersion(excluded, matchPolicy, attributes)) return undefined;
  const kind = wantedVersion(rules, matchPolicy, attributes);
  if (!kind || !(await objectFits(objectSelector, attributes))) return undefined;
  return (await namespaceFits(namespaceSelector, attributes, cluster)) ? kind : undefined;
}
