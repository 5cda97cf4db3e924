/**
 * Moves the objects of a backup into another namespace. The original may be in production meanwhile, so the copy must
 * neither take its traffic nor write to its data.
 */
import { parseExactJson, stringifyExactJson } from '@flotilla/base';
import { type AnyObject, groupKindOf, isKind, withoutClusterIps, withoutNodePorts } from './manifests.ts';
import type { ObjectStep } from './object-plan.ts';

interface Renaming {
  readonly from: string;
  readonly to: string;
}

const nameLabel = 'kubernetes.io/metadata.name';
/** The fields through which the objects of these kinds refer to their own namespace. */
const namespaceFields: Readonly<Record<string, string>> = {
  Namespace: nameLabel,
  'NetworkPolicy.networking.k8s.io': nameLabel,
  'RoleBinding.rbac.authorization.k8s.io': 'namespace',
};

export function moveObject(saved: AnyObject, { from, to }: Renaming): AnyObject {
  const kind = groupKindOf(saved);
  const field = namespaceFields[kind];
  const replace = (key: string, value: unknown): unknown => (key === field && value === from ? to : value);
  const object = parseExactJson(stringifyExactJson(saved, replace)) as AnyObject;
  return { ...object, metadata: { ...object.metadata, ...(kind === 'Namespace' ? { name: to } : { namespace: to }) } };
}

function findHazard(object: AnyObject): string | undefined {
  const kind = groupKindOf(object);
  if (/^Ingress\.networking|\.gateway\.networking\.k8s\.io$/.test(kind))
    return "it would compete for the original's hosts";
  if (kind.endsWith('.compose.flotilla.dev')) return "it would publish the original's ports, and mount its files";
  if (kind === 'Secret' && 'type' in object && object.type === 'helm.sh/release.v1')
    return "Helm would act on the original's objects";
  const spec = stringifyExactJson(object.spec ?? {});
  if (/"(hostPath|nfs|csi)":\{/.test(spec)) return "it would mount the original's files";
  return /"(hostPort":[1-9]|hostNetwork":true)/.test(spec) ? "it would take the original's host ports" : undefined;
}

/** Returns the step for a moved object, without the parts that would disturb the original. */
export function defuseStep(step: ObjectStep): ObjectStep {
  const { saved, action } = step;
  if (action !== 'create' && action !== 'overwrite') return step;
  const hazard = findHazard(saved);
  if (hazard !== undefined) return { saved, action: 'skip', note: hazard };
  if (groupKindOf(saved) === 'CronJob.batch')
    return { action, saved: { ...saved, spec: { ...saved.spec, suspend: true } }, note: 'it is suspended' };
  if (!isKind(saved, 'Service') || saved.spec.type === 'ExternalName') return step;
  const { selector, clusterIP, ports, sessionAffinity, publishNotReadyAddresses } = withoutNodePorts(
    withoutClusterIps(saved),
  ).spec;
  const isPublished = (saved.spec.type ?? 'ClusterIP') !== 'ClusterIP' || Boolean(saved.spec.externalIPs?.length);
  return {
    action,
    saved: {
      ...saved,
      spec: { type: 'ClusterIP', selector, clusterIP, ports, sessionAffinity, publishNotReadyAddresses },
    },
    note: isPublished ? 'it is not published outside the cluster' : step.note,
  };
}
