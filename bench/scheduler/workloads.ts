/**
 * Defines the workloads of scheduler_perf, with upstream's names, object counts and throughput thresholds for
 * kube-scheduler. `bench/README.md` lists the differences from upstream.
 */
import {
  type Changes,
  deletedInitialPods,
  deletedWaitingPods,
  mixedChurn,
  newNodes,
  newPods,
  relabeledInitialPods,
  untaintedNodes,
} from './changes.ts';
import { deviceDrafts, deviceTemplates } from './devices-and-groups.ts';
import { type NodeDraft, type PodTemplate, oneDevice, templates } from './templates.ts';

interface PodSet {
  readonly template: PodTemplate;
  readonly count: number;
}

export interface Workload {
  readonly name: string;
  readonly nodes: readonly (NodeDraft & { readonly count: number; readonly name?: string })[];
  /** Pods that are already bound to nodes before the measurement starts. */
  readonly initial?: readonly PodSet[];
  /** The number of namespaces over which the initial pods are spread. Default: 1. */
  readonly initialNamespaces?: number;
  /** The number of devices that are allocated before the measurement starts, spread evenly over the nodes. */
  readonly allocated?: { readonly count: number };
  /** Unscheduled pods that exist during the run but are not measured. */
  readonly waiting?: PodSet;
  readonly measured: PodSet;
  /** Cluster changes that are made during the measurement, beginning when timing starts. */
  readonly meanwhile?: Changes;
  /**
   * If true, the measured pods are unschedulable until the `meanwhile` changes are made, and timing starts once the
   * scheduler has rejected all of them.
   */
  readonly blocked?: boolean;
  /** If true, a Service that selects the measured pods is created. */
  readonly service?: boolean;
  /**
   * The minimum throughput in pods per second that scheduler_perf requires. Undefined if upstream sets no threshold for
   * the workload.
   */
  readonly threshold: number | undefined;
  /** The goal for the mean time of one scheduling decision: it must be below this many microseconds. */
  readonly decisionGoalMicros?: number;
  /** The goal for the scheduler's peak resident memory: it must be below this many MiB. */
  readonly peakGoalMiB?: number;
}

const zone1 = { zones: ['zone1'] };
const moons = { zones: ['moon-1', 'moon-2', 'moon-3'] };
const hugeNode = { count: 1, name: 'scheduler-perf-node', pods: 90_000 };
const { plain, inTreeVolume, csiVolume } = templates;

interface Usual {
  readonly measured: readonly [PodTemplate, number];
  readonly initial?: readonly [PodTemplate, number];
  readonly threshold: number;
}

/**
 * Builds the most common type of workload: 5,000 identical nodes, optional initial pods, and one set of measured pods.
 */
const usual = (name: string, draft: NodeDraft, { measured, initial, threshold }: Usual): Workload => ({
  name,
  nodes: [{ ...draft, count: 5_000 }],
  ...(initial && { initial: [{ template: initial[0], count: initial[1] }] }),
  measured: { template: measured[0], count: measured[1] },
  threshold,
});

interface InTeams {
  /** The number of nodes. Default: 5,000. */
  readonly nodes?: number;
  readonly initial: number;
  readonly measured: number;
  readonly threshold: number;
}

/**
 * Builds a workload whose initial pods are spread over 100 namespaces, which the pods' affinity terms match with a
 * namespace selector.
 */
const inTeams = (
  name: string,
  template: PodTemplate,
  { nodes = 5_000, initial, measured, threshold }: InTeams,
): Workload => ({
  name,
  nodes: [{ ...zone1, count: nodes }],
  initial: [{ template, count: initial }],
  initialNamespaces: 100,
  measured: { template, count: measured },
  threshold,
});

const general: readonly Workload[] = [
  {
    ...usual('SchedulingBasic', {}, { initial: [plain, 1_000], measured: [plain, 10_000], threshold: 680 }),
    decisionGoalMicros: 100,
  },
  usual('SchedulingBasic_50kPods', {}, { initial: [plain, 5_000], measured: [plain, 50_000], threshold: 810 }),
  {
    name: 'SchedulingDaemonset',
    nodes: [hugeNode, { count: 15_000 }],
    measured: { template: templates.daemon, count: 30_000 },
    threshold: 1_100,
  },
  usual(
    'SchedulingSecrets',
    {},
    { initial: [templates.secretVolume, 1_000], measured: [templates.secretVolume, 10_000], threshold: 790 },
  ),
  {
    name: 'SchedulingWhileGated',
    nodes: [hugeNode],
    initial: [{ template: templates.light, count: 20_000 }],
    waiting: { template: templates.gated, count: 10_000 },
    meanwhile: deletedInitialPods(20_000, { perSecond: 50 }),
    measured: { template: templates.light, count: 20_000 },
    threshold: 910,
  },
  {
    ...usual('Unschedulable', {}, { initial: [plain, 100], measured: [plain, 10_000], threshold: 590 }),
    meanwhile: newPods(templates.tooLarge),
  },
  {
    ...usual('Unschedulable_20kInit', {}, { initial: [plain, 20_000], measured: [plain, 10_000], threshold: 600 }),
    meanwhile: newPods(templates.tooLarge),
  },
  { ...usual('SchedulingWithMixedChurn', {}, { measured: [plain, 10_000], threshold: 710 }), meanwhile: mixedChurn },
  {
    ...usual('SchedulingDeletedPodsWithFinalizers', {}, { measured: [templates.light, 5_000], threshold: 830 }),
    waiting: { template: templates.withFinalizer, count: 5_000 },
    meanwhile: deletedWaitingPods(5_000),
  },
  {
    ...usual(
      'PreemptionAsync',
      {},
      { initial: [templates.lowPriority, 20_000], measured: [plain, 5_000], threshold: 570 },
    ),
    meanwhile: newPods(templates.highPriority),
  },
  usual('SchedulingInTreePVs', {}, { initial: [inTreeVolume, 1_000], measured: [inTreeVolume, 2_000], threshold: 290 }),
  usual(
    'SchedulingMigratedInTreePVs',
    { csi: 'migrated' },
    { initial: [inTreeVolume, 5_000], measured: [inTreeVolume, 5_000], threshold: 100 },
  ),
  usual(
    'SchedulingCSIPVs',
    { csi: 'plain' },
    { initial: [csiVolume, 5_000], measured: [csiVolume, 5_000], threshold: 100 },
  ),
  usual(
    'SchedulingWithExtendedResource',
    { extended: oneDevice },
    { measured: [templates.extended, 5_000], threshold: 180 },
  ),
];

const spreadingAndAffinity: readonly Workload[] = [
  usual('TopologySpreading', moons, { initial: [plain, 5_000], measured: [templates.spread, 5_000], threshold: 460 }),
  usual('PreferredTopologySpreading', moons, {
    initial: [plain, 5_000],
    measured: [templates.preferredSpread, 5_000],
    threshold: 340,
  }),
  {
    ...usual('DefaultTopologySpreading', moons, {
      initial: [plain, 5_000],
      measured: [templates.labeled, 50_000],
      threshold: 160,
    }),
    service: true,
  },
  {
    name: 'SchedulingWithNodeInclusionPolicy',
    nodes: [{ count: 4_000 }, { count: 1_000, tainted: true }],
    measured: { template: templates.inclusionPolicy, count: 4_000 },
    threshold: 270,
  },
  usual('SchedulingNodeAffinity', zone1, {
    initial: [templates.nodeAffinity, 5_000],
    measured: [templates.nodeAffinity, 10_000],
    threshold: 220,
  }),
  {
    name: 'MixedSchedulingBasePod',
    nodes: [{ ...zone1, count: 5_000 }],
    initial: [
      plain,
      templates.affinity,
      templates.antiAffinity,
      templates.preferredAffinity,
      templates.preferredAntiAffinity,
    ].map((template) => ({ template, count: 2_000 })),
    measured: { template: plain, count: 5_000 },
    threshold: 140,
  },
  usual(
    'SchedulingPodMatchingAntiAffinity',
    {},
    {
      initial: [templates.antiAffinity, 1_000],
      measured: [templates.matchingAntiAffinity, 5_000],
      threshold: 595,
    },
  ),
  usual(
    'SchedulingPodAntiAffinity',
    {},
    {
      initial: [templates.antiAffinity, 1_000],
      measured: [templates.antiAffinity, 2_000],
      threshold: 60,
    },
  ),
  usual('SchedulingPodAffinity', zone1, {
    initial: [templates.affinity, 5_000],
    measured: [templates.affinity, 5_000],
    threshold: 35,
  }),
  usual(
    'SchedulingPreferredPodAffinity',
    {},
    {
      initial: [templates.preferredAffinity, 5_000],
      measured: [templates.preferredAffinity, 5_000],
      threshold: 90,
    },
  ),
  usual(
    'SchedulingPreferredPodAntiAffinity',
    {},
    {
      initial: [templates.preferredAntiAffinity, 5_000],
      measured: [templates.preferredAntiAffinity, 5_000],
      threshold: 90,
    },
  ),
  inTeams('SchedulingRequiredPodAntiAffinityWithNSSelector', templates.antiAffinityInTeams, {
    nodes: 6_000,
    initial: 4_000,
    measured: 2_000,
    threshold: 24,
  }),
  inTeams('SchedulingPreferredAntiAffinityWithNSSelector', templates.preferredAntiAffinityInTeams, {
    initial: 4_000,
    measured: 2_000,
    threshold: 55,
  }),
  inTeams('SchedulingRequiredPodAffinityWithNSSelector', templates.affinityInTeams, {
    initial: 5_000,
    measured: 2_000,
    threshold: 35,
  }),
  inTeams('SchedulingPreferredAffinityWithNSSelector', templates.preferredAffinityInTeams, {
    initial: 5_000,
    measured: 5_000,
    threshold: 90,
  }),
  {
    name: 'SchedulingGatedPodsWithPodAffinityImpactForThroughput',
    nodes: [hugeNode],
    waiting: { template: templates.gatedAffinity, count: 10_000 },
    measured: { template: templates.lightBlue, count: 20_000 },
    threshold: 110,
  },
];

const eventHandling = (
  event: string,
  parts: Pick<Workload, 'nodes' | 'initial' | 'measured' | 'meanwhile'>,
): Workload => ({
  name: `EventHandling${event}`,
  ...parts,
  blocked: true,
  threshold: undefined,
});

const batching = (name: string, template: PodTemplate): Workload => ({
  name,
  nodes: [{ count: 20_000 }],
  measured: { template, count: 20_000 },
  threshold: undefined,
});

const withoutThreshold: readonly Workload[] = [
  eventHandling('PodDelete', {
    nodes: [{ count: 50 }],
    initial: [{ template: templates.tenthOfNode, count: 500 }],
    measured: { template: templates.tenthOfNode, count: 500 },
    meanwhile: deletedInitialPods(500),
  }),
  eventHandling('PodUpdate', {
    nodes: [hugeNode],
    initial: [{ template: templates.lightBlue, count: 1_000 }],
    measured: { template: templates.awayFromBlue, count: 1_000 },
    meanwhile: relabeledInitialPods(1_000),
  }),
  eventHandling('PodAdd', {
    nodes: [hugeNode],
    measured: { template: templates.nearBlue, count: 1_000 },
    meanwhile: newPods(templates.lightBlue, { count: 1_000, perSecond: 100 }),
  }),
  eventHandling('NodeAdd', {
    nodes: [{ count: 1, tainted: true }],
    measured: { template: templates.tenthOfNode, count: 1_000 },
    meanwhile: newNodes(100),
  }),
  eventHandling('NodeUpdate', {
    nodes: [{ count: 100, tainted: true }],
    measured: { template: templates.tenthOfNode, count: 1_000 },
    meanwhile: untaintedNodes(100),
  }),
  batching('HostPortConflict', templates.hostPort),
  batching('ResourceSaturation', templates.mostOfNode),
  {
    name: 'PreemptionBasic',
    nodes: [{ count: 5_000 }],
    initial: [{ template: templates.lowPriority, count: 20_000 }],
    measured: { template: templates.highPriority, count: 5_000 },
    threshold: undefined,
  },
];

interface WithDevices {
  readonly allocated?: number;
  readonly measured: number;
  readonly threshold?: number;
}

const withDevices = (
  name: string,
  draft: NodeDraft,
  template: PodTemplate,
  { allocated, measured, threshold }: WithDevices,
): Workload => ({
  name,
  nodes: [{ ...draft, count: 500 }],
  ...(allocated && { allocated: { count: allocated } }),
  measured: { template, count: measured },
  threshold,
});

const inGroups = (name: string, group: NonNullable<PodTemplate['group']>): Workload => ({
  name,
  nodes: [{ count: 5_000, rackSize: 100 }],
  measured: { template: { requests: { cpu: '100m', memory: '100Mi' }, group }, count: 3_000 },
  threshold: undefined,
});

const { tenDevices, partitionable, shareable } = deviceDrafts;
const half = { allocated: 2_500, measured: 2_500 };

const devicesAndGroups: readonly Workload[] = [
  withDevices('SchedulingWithResourceClaimTemplate', tenDevices, deviceTemplates.one, { ...half, threshold: 56 }),
  withDevices('DeviceTaintToleration', deviceDrafts.tainted, deviceTemplates.tolerant, half),
  withDevices('ExtendedResource', tenDevices, templates.extended, { ...half, threshold: 120 }),
  withDevices('FirstAvailable', tenDevices, deviceTemplates.firstAvailable, half),
  withDevices('Partitionable', partitionable, deviceTemplates.two, { measured: 500 }),
  withDevices('ConsumableCapacity', shareable, deviceTemplates.shares, { measured: 2_000 }),
  inGroups('GangScheduling', { size: 3 }),
  inGroups('BasicScheduling', { size: 3, isBasic: true }),
  inGroups('TopologyAwareScheduling', { size: 4, isInOneRack: true }),
  {
    name: 'GangPreemptionBasic',
    nodes: [{ count: 100 }],
    initial: [{ template: { requests: { cpu: '40m', memory: '100Mi' } }, count: 1_000 }],
    measured: { template: { ...templates.highPriority, requests: { cpu: '3970m' }, group: { size: 10 } }, count: 100 },
    threshold: undefined,
  },
];

/**
 * Adds a goal for the mean time of a scheduling decision: a tenth of the time that one pod takes at the workload's
 * minimum required throughput (`threshold`).
 */
const withDecisionGoal = (workload: Workload): Workload => ({
  ...workload,
  decisionGoalMicros: 1e5 / (workload.threshold ?? 0),
});

export const workloads: readonly Workload[] = [
  ...general,
  ...spreadingAndAffinity.map(withDecisionGoal),
  ...withoutThreshold,
  ...devicesAndGroups,
  {
    name: '1000PodsOn200Nodes',
    nodes: [{ count: 200 }],
    measured: { template: plain, count: 1_000 },
    threshold: 1_500,
  },
  {
    name: '150000PodsOn15000Nodes',
    nodes: [{ ...moons, count: 15_000 }],
    initial: [{ template: templates.labeled, count: 149_000 }],
    measured: { template: plain, count: 1_000 },
    threshold: undefined,
    peakGoalMiB: 1e9 / 2 ** 20,
  },
];
