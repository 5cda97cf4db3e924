/** The devices, ResourceClaims and PodGroups of scheduler_perf's workloads, and the functions that create them. */
import {
  type Pod,
  deviceClasses,
  podGroups,
  resourceClaims,
  resourceSlices,
  type resourceV1 as v1,
} from '@flotilla/api';
import { type Clients, numbered, storeCopies } from './copies.ts';
import { type NodeDraft, type PodTemplate, initialNamespace, oneDevice, rackLabel } from './templates.ts';

const apiVersion = 'resource.k8s.io/v1';
const driver = 'test-driver.cdi.k8s.io';
const deviceClassName = 'test-class';
const index = 'dra.example.com/index';

const devices = (count: number, more: (i: number) => Partial<v1.Device> = () => ({})): readonly v1.Device[] =>
  Array.from({ length: count }, (_, i) => ({ name: `device-${i}`, attributes: { [index]: { int: i } }, ...more(i) }));
const counters = (...names: readonly string[]) => Object.fromEntries(names.map((name) => [name, { value: '1' }]));
const bandwidth = { value: '10G', requestPolicy: { default: '1M', validRange: { min: '1M', step: '8' } } };

export const deviceDrafts = {
  tenDevices: { slices: [{ devices: devices(10) }] },
  tainted: {
    slices: [{ devices: devices(10, () => ({ taints: [{ key: 'example.com/taint', effect: 'NoSchedule' }] })) }],
  },
  partitionable: {
    slices: [
      { sharedCounters: [{ name: 'set', counters: counters('a0', 'b0', 'a1', 'b1') }] },
      {
        devices: devices(2, (i) => ({
          consumesCounters: [{ counterSet: 'set', counters: counters(`a${i}`, `b${i}`) }],
        })),
      },
    ],
  },
  shareable: { slices: [{ devices: devices(4, () => ({ allowMultipleAllocations: true, capacity: { bandwidth } })) }] },
} as const satisfies Readonly<Record<string, NodeDraft>>;

const exactly = (more: Partial<v1.ExactDeviceRequest> = {}) => ({
  requests: [{ name: 'device', exactly: { deviceClassName, ...more } }],
});
const none = [{ cel: { expression: 'device.driver == "no-such-driver"' } }];

export const deviceTemplates = {
  one: { devices: exactly() },
  two: { devices: exactly({ count: 2 }) },
  tolerant: { devices: exactly({ tolerations: [{ operator: 'Exists' }] }) },
  firstAvailable: {
    devices: {
      requests: [
        {
          name: 'device',
          firstAvailable: [
            { name: 'none', deviceClassName, selectors: none },
            { name: 'any', deviceClassName },
          ],
        },
      ],
    },
  },
  shares: {
    devices: {
      ...exactly({ count: 2, capacity: { requests: { bandwidth: '2500M' } } }),
      constraints: [{ distinctAttribute: index }],
    },
  },
} as const satisfies Readonly<Record<string, PodTemplate>>;

export async function storeSlices(
  clients: Clients,
  names: readonly string[],
  slices: NonNullable<NodeDraft['slices']>,
): Promise<void> {
  for (const [i, slice] of slices.entries()) {
    const model = (name: string): v1.ResourceSlice => ({
      apiVersion,
      kind: 'ResourceSlice',
      metadata: { name: `${name}-${i}` },
      spec: { driver, nodeName: name, pool: { name, generation: 1, resourceSliceCount: slices.length }, ...slice },
    });
    await storeCopies(clients, resourceSlices, { names, model });
  }
}

interface ClaimSeries {
  readonly names: readonly string[];
  readonly namespace: string;
  readonly devices: v1.DeviceClaim;
  readonly adjust?: (copy: v1.ResourceClaim, index: number) => v1.ResourceClaim;
}

export function storeClaims(clients: Clients, { namespace, devices: wanted, ...series }: ClaimSeries): Promise<void> {
  const model = (name: string): v1.ResourceClaim => ({
    apiVersion,
    kind: 'ResourceClaim',
    metadata: { namespace, name },
    spec: { devices: wanted },
  });
  return storeCopies(clients, resourceClaims, { ...series, model });
}

/** Creates the DeviceClass, and the claims that have already taken `allocated` devices of the nodes. */
export async function storeDeviceClass(
  clients: Clients,
  { nodes, allocated }: { readonly nodes: readonly string[]; readonly allocated: number },
): Promise<void> {
  const [extendedResourceName] = Object.keys(oneDevice);
  const spec = { selectors: [{ cel: { expression: `device.driver == "${driver}"` } }], extendedResourceName };
  await clients.client
    .resource(deviceClasses)
    .create({ apiVersion, kind: 'DeviceClass', metadata: { name: deviceClassName }, spec });
  const adjust = (claim: v1.ResourceClaim, i: number): v1.ResourceClaim => {
    const result = {
      request: 'device',
      driver,
      pool: nodes[i % nodes.length] ?? '',
      device: `device-${Math.floor(i / nodes.length)}`,
    };
    return { ...claim, status: { allocation: { devices: { results: [result] } } } };
  };
  await storeClaims(clients, {
    names: numbered('allocated', allocated),
    namespace: initialNamespace,
    devices: exactly(),
    adjust,
  });
}

/** Creates the PodGroups for the pods of a template that has groups, and returns the function that puts a pod into its group. */
export async function storeGroups(
  clients: Clients,
  {
    names,
    namespace,
    template: { group, spec },
  }: { readonly names: readonly string[]; readonly namespace: string; readonly template: PodTemplate },
): Promise<((pod: Pod, index: number) => Pod) | undefined> {
  if (!group) return undefined;
  const groups = names.filter((_name, i) => i % group.size === 0);
  await storeCopies(clients, podGroups, {
    names: groups,
    model: (name) => ({
      apiVersion: 'scheduling.k8s.io/v1beta1',
      kind: 'PodGroup',
      metadata: { namespace, name },
      spec: {
        priorityClassName: spec?.priorityClassName,
        schedulingPolicy: group.isBasic ? { basic: {} } : { gang: { minCount: group.size } },
        ...(group.isInOneRack && { schedulingConstraints: { topology: [{ key: rackLabel }] } }),
      },
    }),
  });
  return (pod, i) => ({
    ...pod,
    spec: { ...pod.spec, schedulingGroup: { podGroupName: groups[Math.floor(i / group.size)] } },
  });
}
