/**
 * Decides what the restore of a namespace does with each object in the backup, and in which order.
 *
 * Dependents are created before their owners. Otherwise a StatefulSet would create empty claims, an operator would
 * generate new passwords, and a Compose service would run its finished Job again.
 */
import {
  type OwnerReference,
  controllerOf,
  deepEqual,
  isFinished,
  isTerminating,
  sharedVolumeLabel,
} from '@flotilla/api';
import { type AnyObject, authoredParts, describeObject, groupKindOf, hasOutcome, isKind } from './manifests.ts';

export interface ObjectStep {
  readonly saved: AnyObject;
  readonly action: 'create' | 'overwrite' | 'label' | 'keep' | 'skip';
  /** An explanation for the user. */
  readonly note?: string | undefined;
}

export interface Present {
  /** The objects that exist now, keyed by `describeObject`. */
  readonly live: ReadonlyMap<string, AnyObject>;
  readonly overwrites: boolean;
}

const describeOwner = ({ apiVersion, kind, name }: OwnerReference): string =>
  describeObject({ apiVersion, kind, metadata: { name } });

/** Returns false for an object that only described the cluster at that time, or that was about to disappear. */
export function isWorthRestoring(object: AnyObject): boolean {
  const [kind, controller] = [groupKindOf(object), controllerOf(object)];
  if (['Event', 'Event.events.k8s.io', 'Lease.coordination.k8s.io'].includes(kind)) return false;
  if (kind === 'ConfigMap' && object.metadata.name === 'kube-root-ca.crt') return false;
  if (controller && (controller.kind === 'Pod' || ['Pod', 'EndpointSlice.discovery.k8s.io'].includes(kind)))
    return false;
  // A claim that was deleted by mistake stays in use, and is backed up, until its pod stops.
  return !isTerminating(object) || kind === 'PersistentVolumeClaim';
}

/** These kinds must be in place before any pod is created. */
const firstKinds = [
  'Namespace',
  'PersistentVolumeClaim',
  'NetworkPolicy.networking.k8s.io',
  'LimitRange',
  'ServiceAccount',
  'Secret',
  'ConfigMap',
  'Role.rbac.authorization.k8s.io',
  'RoleBinding.rbac.authorization.k8s.io',
  'Service',
  // A new quota rejects all objects until its usage has been counted, so it comes last among these.
  'ResourceQuota',
];

export function planObjects(objects: readonly AnyObject[], present: Present): readonly ObjectStep[] {
  const byName = new Map(objects.map((object) => [describeObject(object), object]));
  const depths = new Map<AnyObject, number>();
  const measureDepth = (object: AnyObject): number => {
    if (!depths.has(object)) {
      // The provisional value ends the recursion if owner references form a cycle.
      depths.set(object, 0);
      const owners = (object.metadata.ownerReferences ?? []).flatMap((one) => byName.get(describeOwner(one)) ?? []);
      depths.set(object, Math.max(-1, ...owners.map(measureDepth)) + 1);
    }
    return depths.get(object) ?? 0;
  };
  const rank = (object: AnyObject): number => {
    const kind = groupKindOf(object);
    return firstKinds.includes(kind) ? firstKinds.indexOf(kind) : firstKinds.length;
  };
  const isGenerated = (object: AnyObject): boolean => {
    const service = groupKindOf(object) === 'Endpoints' ? byName.get(`service/${object.metadata.name}`) : undefined;
    return service !== undefined && isKind(service, 'Service') && service.spec.selector !== undefined;
  };
  return objects
    .filter((object) => !isGenerated(object))
    .sort((a, b) => rank(a) - rank(b) || measureDepth(b) - measureDepth(a))
    .map((saved) => {
      const current = present.live.get(describeObject(saved));
      return { saved, ...(current ? planExisting(saved, current, present) : planMissing(saved, present, objects)) };
    });
}

type Decision = Omit<ObjectStep, 'saved'> & { readonly saved?: AnyObject };

const isWorkload = (object: AnyObject): boolean => /^\w+\.(apps|batch)$/.test(groupKindOf(object));

function planMissing(saved: AnyObject, { live }: Present, objects: readonly AnyObject[]): Decision {
  const controller = controllerOf(saved);
  if (controller && isWorkload(saved) && live.has(describeOwner(controller)))
    return { action: 'skip', note: `${describeOwner(controller)} exists, and manages it` };
  if (isKind(saved, 'Pod') && (isFinished(saved) || saved.spec.restartPolicy !== 'Always'))
    return { action: 'skip', note: 'it would run a second time' };
  if (isKind(saved, 'PersistentVolumeClaim') && saved.metadata.labels?.[sharedVolumeLabel] !== undefined)
    return { action: 'skip', note: "`flotilla compose up` links it to the other project's volume again" };
  if (!isKind(saved, 'Job.batch')) return { action: 'create' };
  if (hasOutcome(saved)) return { action: 'create', note: 'it has finished, and does not run again' };
  if (controller?.kind === 'CronJob') return { action: 'skip', note: 'it may have finished after the backup' };
  if (controller && saved.spec.suspend !== true && isLongRunningService(controller, objects))
    return {
      action: 'create',
      note: `it runs the Compose service ${controller.name}, and starts again even if it has exited since the backup`,
    };
  const note = 'it may have finished after the backup, and runs only once you set spec.suspend to false';
  return { action: 'create', note, saved: { ...saved, spec: { ...saved.spec, suspend: true } } };
}

/** Compose runs even a server as a Job, unless it is always restarted. Returns false if it is declared to finish. */
function isLongRunningService({ uid, name }: OwnerReference, objects: readonly AnyObject[]): boolean {
  const services = objects.filter((object) => isKind(object, 'StackService.compose.flotilla.dev'));
  const own = services.find(({ metadata }) => metadata.uid === uid)?.spec;
  if (!own || own.oneOff || own.mode?.endsWith('-job')) return false;
  const dependencies = services.flatMap(({ spec }) => spec.dependsOn ?? []);
  return !dependencies.some(({ service, condition }) => service === name && condition === 'completed');
}

function planExisting(saved: AnyObject, current: AnyObject, { overwrites }: Present): Decision {
  const isSame = saved.metadata.uid === current.metadata.uid;
  const kind = groupKindOf(saved);
  const action = overwrites ? 'overwrite' : 'keep';
  if (kind === 'Namespace' && !isSame) {
    const note = 'it was created after the backup, and its present users can read all that is restored';
    return overwrites
      ? { action, note }
      : { action: 'label', note: `${note}; it gets the labels and annotations that it lacks` };
  }
  // A claim from the trash lacks its labels and annotations, which are all that is overwritten in a claim.
  if (kind === 'PersistentVolumeClaim' && !isSame) return { action };
  const isFixed = ['PersistentVolumeClaim', 'Pod', 'Job.batch'].includes(kind);
  if (isFixed || (isWorkload(current) && controllerOf(current))) return { action: 'keep' };
  if (deepEqual(authoredParts(saved), authoredParts(current))) return { action: 'keep' };
  if (!overwrites) return { action: 'keep', note: 'it differs from the backup; --overwrite reverts it' };
  if (isKind(saved, 'StatefulSet.apps') && isKind(current, 'StatefulSet.apps')) {
    const { replicas = 1, ordinals, persistentVolumeClaimRetentionPolicy: policy } = saved.spec;
    const losesPods = replicas < (current.spec.replicas ?? 1) || !deepEqual(ordinals, current.spec.ordinals);
    if (policy?.whenScaled === 'Delete' && losesPods)
      return { action: 'keep', note: 'reverting it would scale it down, and delete claims' };
  }
  return { action: 'overwrite' };
}
