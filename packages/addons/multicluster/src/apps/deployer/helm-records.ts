/**
 * Keeps tenants from writing the records of the agent's Helm releases. Helm stores each revision in a Secret of the
 * release's namespace, and applies, deletes or runs what that Secret lists, with the agent's permissions. So admission
 * policies in the child let only administrators write a record that has the agent's label, or that belongs to one of the
 * agent's releases. Anybody may delete a record, which at worst makes the agent install the chart again.
 */
import {
  type KubeObject,
  type Label,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import { type ApiClient, type ResourceType, unlessNotFound } from '@flotilla/api-client';
import { type Clock, sleep } from '@flotilla/base';
import { shortDigest } from '../kinds/feed.ts';

/** Marks Helm's record of a release that the agent deployed. See `labelOf` in `helm-releases.ts` for the value. */
export const digestLabel = 'multicluster.flotilla.dev/digest' satisfies Label<{
  on: 'Secret';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

const recordPrefix = 'sh.helm.release.v1.';
/** Kubernetes reloads its admission policies once a second. */
const activationMs = 2000;
const types: readonly ResourceType<KubeObject>[] = [validatingAdmissionPolicies, validatingAdmissionPolicyBindings];

/** Selects the Secrets that one admission policy reserves for administrators. */
interface RecordGuard {
  readonly name: string;
  readonly matches: string;
  readonly objectSelector?: object;
}

export const labeledRecords: RecordGuard = {
  name: 'multicluster-helm-records',
  matches: 'true',
  objectSelector: { matchExpressions: [{ key: digestLabel, operator: 'Exists' }] },
};

/** Returns the guard for the records of one release, which Helm finds both by their labels and by their names. */
export function recordsOf({
  namespace,
  name,
}: {
  readonly namespace?: string | undefined;
  readonly name: string;
}): RecordGuard {
  const hasLabel = (key: string, value: string): string =>
    `'${key}' in object.metadata.labels && object.metadata.labels['${key}'] == ${JSON.stringify(value)}`;
  const byName = `has(object.metadata.name) && object.metadata.name.startsWith(${JSON.stringify(`${recordPrefix}${name}.v`)})`;
  const byLabels = `has(object.metadata.labels) && ${hasLabel('owner', 'helm')} && ${hasLabel('name', name)}`;
  return {
    name: `multicluster-helm-${shortDigest([namespace, name])}`,
    matches: `request.namespace == ${JSON.stringify(namespace)} && (${byName} || ${byLabels})`,
  };
}

/** Returns true if Helm could take the object for a release record. */
export function isHelmRecord({ apiVersion, kind, metadata: { name, labels } }: KubeObject): boolean {
  return apiVersion === 'v1' && kind === 'Secret' && (name.startsWith(recordPrefix) || labels?.['owner'] === 'helm');
}

/** Creates the policies and bindings that are missing, and waits until they are in effect. Returns true if any was missing. */
export async function guardRecords(
  { child, clock }: { readonly child: ApiClient; readonly clock: Clock },
  guards: readonly RecordGuard[],
  signal: AbortSignal,
): Promise<boolean> {
  let hasCreated = false;
  for (const guard of guards) {
    const metadata = { name: guard.name };
    const specs = [policySpecOf(guard), { policyName: guard.name, validationActions: ['Deny'] }];
    for (const [index, type] of types.entries()) {
      if (await unlessNotFound(child.resource(type).get(metadata, { signal }))) continue;
      const object = { apiVersion: `${type.group}/${type.version}`, kind: type.kind, metadata, spec: specs[index] };
      await child.resource(type).apply(object, { signal });
      hasCreated = true;
    }
  }
  if (hasCreated) await sleep(clock, activationMs, signal);
  return hasCreated;
}

export async function removeGuard(child: ApiClient, { name }: RecordGuard, signal: AbortSignal): Promise<void> {
  for (const type of types.toReversed()) await unlessNotFound(child.resource(type).delete({ name }, {}, { signal }));
}

function policySpecOf({ matches, objectSelector }: RecordGuard): object {
  const rule = { apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE', 'UPDATE'], resources: ['secrets'] };
  const mayRemoveGuard = `authorizer.group('${validatingAdmissionPolicies.group}').resource('${validatingAdmissionPolicies.plural}').check('delete').allowed()`;
  const message = 'only administrators may write the records of a Helm release that the parent cluster has deployed';
  return {
    matchConstraints: { resourceRules: [rule], objectSelector },
    matchConditions: [{ name: 'is-record', expression: matches }],
    validations: [{ expression: mayRemoveGuard, message, reason: 'Forbidden' }],
  };
}
