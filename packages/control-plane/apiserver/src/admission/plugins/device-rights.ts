/**
 * Checks the additional permissions that some writes to a ResourceClaim or ResourceClaimTemplate need. Admin access
 * reaches devices that other claims use, so the namespace must allow it with a label. Writing an allocation needs
 * permission on `resourceclaims/binding`, which is meant for schedulers. Writing a device's status needs permission on
 * `resourceclaims/driver` for that device's driver. Kubernetes checks this in its registry strategies rather than in a
 * plugin.
 */
import { type FieldError, deepEqual, forbiddenField, invalidObject, type resourceV1 as v1 } from '@flotilla/api';
import { forbiddenResource } from '../../authorization/authorize.ts';
import { type User, accountOfUserName } from '../../request/user.ts';
import {
  type Action,
  type AdmissionAttributes,
  type AdmissionPlugin,
  type Allows,
  type ClusterReader,
  existingNamespace,
  isCreation,
} from '../plugin.ts';

const adminLabel = 'resource.kubernetes.io/admin-access';
/**
 * Permission for either verb is accepted, because admission cannot tell whether the request was an update or a patch.
 */
const writeVerbs = ['update', 'patch'];

export function deviceRights(allows: Allows): AdmissionPlugin {
  return {
    name: 'DeviceRights',
    resources: ['resourceclaims.resource.k8s.io', 'resourceclaimtemplates.resource.k8s.io'],
    async validate(attributes, cluster) {
      const errors = [
        ...(await adminErrors(attributes, cluster)),
        ...(attributes.subresource === 'status' ? await statusErrors(attributes, allows) : []),
      ];
      if (errors.length > 0) throw invalidObject(attributes.kind, attributes.name, errors);
    },
  };
}

async function adminErrors(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<readonly FieldError[]> {
  const field = newAdminField(attributes);
  if (field === undefined) return [];
  const { metadata } = await existingNamespace(cluster, attributes.namespace);
  if (metadata.labels?.[adminLabel] === 'true') return [];
  const detail = `admin access to devices requires the \`${adminLabel}: true\` label on the containing namespace`;
  return [forbiddenField(field, detail)];
}

/**
 * Returns the path of the first field in which a write newly sets `adminAccess`, or undefined. Only a new spec and a
 * first allocation are checked, because both are immutable afterwards.
 */
function newAdminField(attributes: AdmissionAttributes): string | undefined {
  const { resource, subresource, object, current } = attributes;
  const claim = object as v1.ResourceClaim;
  if (isCreation(attributes)) {
    const spec = resource.resource === 'resourceclaims' ? claim.spec : (object as v1.ResourceClaimTemplate).spec.spec;
    const index = spec.devices.requests.findIndex(({ exactly }) => exactly?.adminAccess === true);
    return index < 0 ? undefined : `spec.devices.requests[${index}].adminAccess`;
  }
  if (subresource !== 'status' || (current as v1.ResourceClaim).status?.allocation) return undefined;
  const index = (claim.status?.allocation?.devices?.results ?? []).findIndex(({ adminAccess }) => adminAccess === true);
  return index < 0 ? undefined : `status.allocation.devices.results[${index}].adminAccess`;
}

async function statusErrors(attributes: AdmissionAttributes, allows: Allows): Promise<readonly FieldError[]> {
  const { user, resource, namespace, object, current } = attributes;
  const [next, old] = [(object as v1.ResourceClaim).status ?? {}, (current as v1.ResourceClaim).status ?? {}];
  const errors: FieldError[] = [];
  const demand = async (
    field: string,
    verbs: readonly string[],
    at: Required<Pick<Action, 'subresource' | 'namespace' | 'name'>>,
  ): Promise<void> => {
    for (const verb of verbs) if (await allows(user, { verb, ...resource, ...at })) return;
    const { message } = forbiddenResource(user, {
      type: 'resource',
      verb: verbs[0] ?? '',
      ...resource,
      ...at,
    });
    const right = `resource="resourceclaims/${at.subresource}" with one of the verbs ${verbs.join(', ')}`;
    errors.push(forbiddenField(field, `changing ${field} requires ${right}: ${message}`));
  };

  if (!deepEqual([next.allocation, next.reservedFor ?? []], [old.allocation, old.reservedFor ?? []])) {
    await demand('status.allocation', writeVerbs, { subresource: 'binding', namespace: '', name: '' });
  }
  // Device statuses are removed together with the allocation, so deallocating needs no permission on
  // `resourceclaims/driver`.
  if (!next.allocation) return errors;
  const reaches = runsBeside(user, next.allocation) ? ['associated-node', 'arbitrary-node'] : ['arbitrary-node'];
  const verbs = reaches.flatMap((reach) => writeVerbs.map((verb) => `${reach}:${verb}`));
  for (const name of changedDrivers(next, old)) {
    await demand('status.devices', verbs, { subresource: 'driver', namespace, name });
  }
  return errors;
}

/** Returns the drivers of the devices whose status was added, changed or removed. */
function changedDrivers(next: v1.ResourceClaimStatus, old: v1.ResourceClaimStatus): ReadonlySet<string> {
  const byKey = ({ devices = [] }: v1.ResourceClaimStatus) =>
    new Map(devices.map((one) => [JSON.stringify([one.driver, one.pool, one.device, one.shareID]), one]));
  const [after, before] = [byKey(next), byKey(old)];
  const changed = [
    ...[...after].filter(([key, one]) => !deepEqual(one, before.get(key))),
    ...[...before].filter(([key]) => !after.has(key)),
  ];
  return new Set(changed.map(([, { driver }]) => driver));
}

/**
 * Returns true if the user is a ServiceAccount whose token is bound to the single node that has the allocated devices.
 */
function runsBeside({ name, extra }: User, { nodeSelector }: v1.AllocationResult): boolean {
  const nodes = extra?.['authentication.kubernetes.io/node-name'] ?? [];
  const [term, ...others] = nodeSelector?.nodeSelectorTerms ?? [];
  if (!accountOfUserName(name) || nodes.length !== 1 || !term || others.length > 0) return false;
  const { matchExpressions = [], matchFields } = term;
  return (
    matchExpressions.length === 0 && deepEqual(matchFields, [{ key: 'metadata.name', operator: 'In', values: nodes }])
  );
}
