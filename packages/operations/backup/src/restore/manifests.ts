/** Turns an object from a backup into one that the running cluster accepts, without what the old cluster assigned. */
import {
  type Job,
  type KubeObject,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type Secret,
  type Service,
  type StatefulSet,
  type StringMap,
  findCondition,
  parseApiVersion,
  restoringLabel,
} from '@flotilla/api';

/** An object of any kind. */
export interface AnyObject extends KubeObject {
  readonly spec?: object | undefined;
  readonly status?: object | undefined;
}

/** The fields of a Compose service that tell whether it is meant to finish. */
interface StackService extends KubeObject {
  readonly spec: {
    readonly mode?: string;
    readonly oneOff?: object;
    readonly dependsOn?: readonly { readonly service: string; readonly condition: string }[];
  };
}

interface KnownKinds {
  'Job.batch': Job;
  PersistentVolume: PersistentVolume;
  PersistentVolumeClaim: PersistentVolumeClaim;
  Pod: Pod;
  Service: Service;
  'StackService.compose.flotilla.dev': StackService;
  'StatefulSet.apps': StatefulSet;
}

/** Returns the kind with its API group, such as `Job.batch` or `Pod`. */
export function groupKindOf({ apiVersion, kind }: Pick<KubeObject, 'apiVersion' | 'kind'>): string {
  const { group } = parseApiVersion(apiVersion);
  return group === '' ? kind : `${kind}.${group}`;
}

export function isKind<Kind extends keyof KnownKinds>(object: KubeObject, kind: Kind): object is KnownKinds[Kind] {
  return groupKindOf(object) === kind;
}

/** Returns a name that is unique in a namespace and that kubectl accepts, such as `job.batch/migrate`. */
export const describeObject = (object: KubeObject): string =>
  `${groupKindOf(object).toLowerCase()}/${object.metadata.name}`;

export const hasOutcome = (job: Job): boolean =>
  ['Complete', 'Failed', 'SuccessCriteriaMet', 'FailureTarget'].some(
    (type) => findCondition(job, type)?.status === 'True',
  );

/** Returns the status if it records something that no controller could find out again. */
export function statusToRestore(saved: AnyObject): object | undefined {
  if (isKind(saved, 'Job.batch')) return hasOutcome(saved) ? saved.status : undefined;
  // The status of a Compose service says which claims are its anonymous volumes.
  if (groupKindOf(saved) !== 'StackService.compose.flotilla.dev') return undefined;
  return { ...saved.status, acceptedGeneration: undefined, observedGeneration: undefined };
}

function omitKeys(map: StringMap | undefined, pattern: RegExp): StringMap | undefined {
  return map && Object.fromEntries(Object.entries(map).filter(([key]) => !pattern.test(key)));
}

/** Returns the parts of an object that its author wrote. */
export function authoredParts(object: AnyObject): AnyObject {
  const { namespace, name, labels, annotations } = object.metadata;
  return { ...object, metadata: { namespace, name, labels, annotations }, status: undefined };
}

/** Returns the object to create. It has no owners yet, because the garbage collector would not find their old UIDs. */
export function buildManifest(saved: AnyObject): AnyObject {
  const manifest = authoredParts(withoutAssignments(saved));
  if (!saved.metadata.ownerReferences?.length && !statusToRestore(saved)) return manifest;
  const labels = { ...manifest.metadata.labels, [restoringLabel]: 'true' };
  return { ...manifest, metadata: { ...manifest.metadata, labels } };
}

function withoutAssignments(saved: AnyObject): AnyObject | Secret {
  const withoutAnnotations = (pattern: RegExp) => ({
    ...saved.metadata,
    annotations: omitKeys(saved.metadata.annotations, pattern),
  });
  if (isKind(saved, 'Job.batch')) return prepareJob(saved);
  if (isKind(saved, 'PersistentVolumeClaim')) {
    const metadata = withoutAnnotations(/^pv\.kubernetes\.io\/|\/(selected-node|storage-provisioner)$/);
    return { ...saved, metadata, spec: { ...saved.spec, dataSource: undefined, dataSourceRef: undefined } };
  }
  if (isKind(saved, 'Pod')) {
    // The scheduler's binding does not appear in `managedFields`.
    const isPinned = JSON.stringify(saved.metadata.managedFields ?? []).includes('"f:nodeName"');
    const nodeName = isPinned ? saved.spec.nodeName : undefined;
    return { ...saved, spec: { ...saved.spec, nodeName, priority: undefined, ephemeralContainers: undefined } };
  }
  if (groupKindOf(saved) === 'Secret' && 'type' in saved && saved.type === 'kubernetes.io/service-account-token')
    return { ...saved, metadata: withoutAnnotations(/^kubernetes\.io\/service-account\.uid$/), data: undefined };
  return saved;
}

function prepareJob(job: Job): AnyObject {
  const spec = { ...job.spec, suspend: job.spec.suspend === true || hasOutcome(job) };
  if (spec.manualSelector === true) return { ...job, spec };
  const uidLabels = /^(batch\.kubernetes\.io\/)?controller-uid$/;
  const { metadata } = spec.template;
  const template = { ...spec.template, metadata: { ...metadata, labels: omitKeys(metadata?.labels, uidLabels) } };
  return {
    ...job,
    metadata: { ...job.metadata, labels: omitKeys(job.metadata.labels, uidLabels) },
    spec: { ...spec, selector: undefined, template },
  };
}

export function withoutClusterIps(service: Service): Service {
  if (service.spec.clusterIP === 'None') return service;
  return { ...service, spec: { ...service.spec, clusterIP: undefined, clusterIPs: undefined } };
}

export function withoutNodePorts(service: Service): Service {
  const ports = service.spec.ports?.map((port) => ({ ...port, nodePort: undefined }));
  return { ...service, spec: { ...service.spec, ports, healthCheckNodePort: undefined } };
}
