/**
 * Drops the fields whose feature gate is off by default in Kubernetes. Such a field is known, so strict decoding accepts
 * it, but it is not stored. An update keeps the fields of a gate that the stored object already uses.
 */
import { isRecord } from '@flotilla/base';
import type { Model, Schema } from '../schema/schema.ts';

/** The fields behind each gate, as `GROUP.VERSION.STRUCT.FIELD`. */
const fieldsByGate: Readonly<Record<string, readonly string[]>> = {
  AtomicWriteVolumeUserFields: [
    'core.v1.ClusterTrustBundleProjection.user',
    'core.v1.ConfigMapVolumeSource.defaultUser',
    'core.v1.DownwardAPIVolumeFile.user',
    'core.v1.DownwardAPIVolumeSource.defaultUser',
    'core.v1.KeyToPath.user',
    'core.v1.PodCertificateProjection.user',
    'core.v1.ProjectedVolumeSource.defaultUser',
    'core.v1.SecretVolumeSource.defaultUser',
    'core.v1.ServiceAccountTokenProjection.user',
  ],
  CompositePodGroup: [
    'scheduling.v1beta1.PodGroupSpec.parentCompositePodGroupName',
    'scheduling.v1beta1.WorkloadSpec.compositePodGroupTemplates',
  ],
  ContainerStopSignals: ['core.v1.Lifecycle.stopSignal'],
  CSIVolumeHealth: [
    'core.v1.PersistentVolumeClaimStatus.healthStatus',
    'core.v1.PodStatus.volumeHealth',
    'storage.v1.CSINodeStatus.storageHealth',
  ],
  DRADerivedAttributes: [
    'resource.v1.DeviceSubRequest.derivedAttributes',
    'resource.v1.ExactDeviceRequest.derivedAttributes',
  ],
  DRADeviceCompatibilityGroups: ['resource.v1.DeviceCounterConsumption.compatibilityGroups'],
  DRAListTypeAttributes: ['bools', 'ints', 'strings', 'versions'].map((list) => `resource.v1.DeviceAttribute.${list}`),
  DRANodeAllocatableResources: [
    'core.v1.PodStatus.nodeAllocatableResourceClaimStatuses',
    'resource.v1.Device.nodeAllocatableResources',
  ],
  DRAOptionalNodeOperations: [
    'resource.v1.DeviceRequestAllocationResult.skipNodeOperations',
    'resource.v1.ResourceSliceSpec.skipNodeOperations',
  ],
  DRAPartitionableDevicesType: ['resource.v1.ResourceSliceSpec.partitionTypeAttribute'],
  DRAWorkloadResourceClaims: [
    'scheduling.v1beta1.PodGroupSpec.resourceClaims',
    'scheduling.v1beta1.PodGroupStatus.resourceClaimStatuses',
    'scheduling.v1beta1.PodGroupTemplate.resourceClaims',
  ],
  EmptyDirVolumeMode: ['core.v1.EmptyDirVolumeSource.mode'],
  EvictionRequestAPI: ['core.v1.PodSpec.evictionResponders'],
  GRPCContainerProbeTLS: ['core.v1.GRPCAction.mode'],
  H2CContainerProbe: ['core.v1.HTTPGetAction.protocol'],
  InPlacePodVerticalScalingSchedulerPreemption: ['core.v1.NodeSpec.podPreemptionPolicy'],
  PodGroupPreemptionPolicy: [
    'scheduling.v1beta1.PodGroupSpec.preemptionPolicy',
    'scheduling.v1beta1.PodGroupTemplate.preemptionPolicy',
  ],
  VolumeBindMountOptions: ['core.v1.VolumeMount.bindMountOptions'],
  WorkloadWithJob: ['batch.v1.JobSpec.scheduling'],
};

const gateByField = new Map(
  Object.entries(fieldsByGate).flatMap(([gate, fields]) => fields.map((field) => [`io.k8s.api.${field}`, gate])),
);

/** Returns the value without the fields of the gates that `isDropped` accepts. Copies only what it changes. */
type Drop = (value: unknown, isDropped: (gate: string) => boolean) => unknown;

/** Has `undefined` for a model that contains no gated field, so that its values are not visited at all. */
const dropsByModel = new WeakMap<Model, Drop | undefined>();

function dropFor(schema: Schema): Drop | undefined {
  if (schema.type === 'list') return dropInList(dropFor(schema.items));
  if (schema.type === 'map') return schema.values === schema ? undefined : dropInMap(dropFor(schema.values));
  if (schema.type !== 'model') return undefined;
  if (!dropsByModel.has(schema)) {
    // The first entry ends the recursion in a model that contains itself.
    dropsByModel.set(schema, undefined);
    dropsByModel.set(schema, dropInStruct(schema));
  }
  return dropsByModel.get(schema);
}

function dropInList(drop: Drop | undefined): Drop | undefined {
  if (!drop) return undefined;
  return (list, isDropped) => {
    if (!Array.isArray(list)) return list;
    let kept: readonly unknown[] = list;
    for (let index = 0; index < list.length; index++) {
      const item = drop(list[index], isDropped);
      if (item !== list[index]) kept = kept.with(index, item);
    }
    return kept;
  };
}

function dropInMap(drop: Drop | undefined): Drop | undefined {
  if (!drop) return undefined;
  return (map, isDropped) => {
    if (!isRecord(map)) return map;
    const entries = Object.entries(map).map(([key, value]) => [key, drop(value, isDropped)] as const);
    return entries.every(([key, value]) => value === map[key]) ? map : Object.fromEntries(entries);
  };
}

function dropInStruct({ name, fields }: Model): Drop | undefined {
  const steps = Object.entries(fields).flatMap(([field, { schema }]) => {
    const gate = gateByField.get(`${name}.${field}`);
    const drop: Drop | undefined =
      gate === undefined ? dropFor(schema) : (value, isDropped) => (isDropped(gate) ? undefined : value);
    return drop ? [{ field, drop }] : [];
  });
  if (steps.length === 0) return undefined;
  // Kubernetes removes a lifecycle that had nothing but a stop signal.
  const isDroppedIfEmpty = name === 'io.k8s.api.core.v1.Lifecycle';
  return (struct, isDropped) => {
    if (!isRecord(struct)) return struct;
    let kept = struct;
    for (const { field, drop } of steps) {
      if (struct[field] === undefined) continue;
      const value = drop(struct[field], isDropped);
      if (value === struct[field]) continue;
      const { [field]: _, ...others } = kept;
      kept = value === undefined ? others : { ...kept, [field]: value };
    }
    return isDroppedIfEmpty && kept !== struct && Object.keys(kept).length === 0 ? undefined : kept;
  };
}

/** Returns `object` without its disabled fields. `old` is the stored object, if the write is an update. */
export function withoutDisabledFields<T>(model: Model<T>, object: T, old?: T): T {
  const drop = dropFor(model);
  if (!drop) return object;
  let unusedByGate: Map<string, boolean> | undefined;
  return drop(object, (gate) => {
    unusedByGate ??= new Map();
    const isUnused = unusedByGate.get(gate) ?? drop(old, (other) => other === gate) === old;
    unusedByGate.set(gate, isUnused);
    return isUnused;
  }) as T;
}
