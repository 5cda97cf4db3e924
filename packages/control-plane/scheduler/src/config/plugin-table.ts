/**
 * The table of the built-in scheduler plugins, with their names, argument schemas and constructors. The order is the
 * same as in kube-scheduler, and determines which reason is reported when several plugins reject a node.
 */
import { userPriorityMax } from '@flotilla/api';
import {
  type Fields,
  type Path,
  type Report,
  type Schema,
  boolean,
  checkDocument,
  converted,
  integer,
  list,
  mapping,
  oneOf,
  optional,
  text,
} from '@flotilla/base/schema';
import type { AnyPlugin, PluginContext } from '../framework/plugin.ts';
import { defaultBinder } from '../plugins/default-binder/default-binder.ts';
import { defaultPreemption } from '../plugins/default-preemption/default-preemption.ts';
import { dynamicResources } from '../plugins/dynamic-resources/dynamic-resources.ts';
import { imageLocality } from '../plugins/image-locality/image-locality.ts';
import { interPodAffinity } from '../plugins/inter-pod-affinity/inter-pod-affinity.ts';
import { nodeAffinity } from '../plugins/node-affinity/node-affinity.ts';
import { nodeDeclaredFeatures } from '../plugins/node-declared-features/node-declared-features.ts';
import { nodeName } from '../plugins/node-name/node-name.ts';
import { nodePorts } from '../plugins/node-ports/node-ports.ts';
import { nodeResourcesBalancedAllocation } from '../plugins/node-resources/balanced-allocation.ts';
import { nodeResourcesFit } from '../plugins/node-resources/fit.ts';
import {
  type ScoringStrategy,
  type WeightedResource,
  defaultResources,
} from '../plugins/node-resources/scoring-strategy.ts';
import { nodeUnschedulable } from '../plugins/node-unschedulable/node-unschedulable.ts';
import { nodeVolumeLimits } from '../plugins/node-volume-limits/node-volume-limits.ts';
import { gangScheduling, topologyPlacement } from '../plugins/pod-groups/pod-groups.ts';
import { createGroupSelector } from '../plugins/pod-topology-spread/pod-group.ts';
import { podTopologySpread } from '../plugins/pod-topology-spread/pod-topology-spread.ts';
import { prioritySort } from '../plugins/priority-sort/priority-sort.ts';
import { schedulingGates } from '../plugins/scheduling-gates/scheduling-gates.ts';
import { taintToleration } from '../plugins/taint-toleration/taint-toleration.ts';
import { volumeBinding } from '../plugins/volume-binding/volume-binding.ts';
import { volumeRestrictions } from '../plugins/volume-restrictions/volume-restrictions.ts';
import { volumeZone } from '../plugins/volume-zone/volume-zone.ts';
import { addedAffinity } from './added-affinity.ts';
import { duration } from './configuration.ts';

/**
 * Validates a plugin's arguments and returns a function that creates the plugin. Invalid arguments are passed to
 * `report`, with their path.
 */
export type PluginFactory = (args: unknown, path: Path, report: Report) => (context: PluginContext) => AnyPlugin;

const apiVersion = optional(text(/^kubescheduler\.config\.k8s\.io\/v1$/, 'kubescheduler.config.k8s.io/v1'), '');

/**
 * Returns the factory for a plugin whose arguments are an object with the given fields, plus an optional `apiVersion`
 * and `kind`.
 * @param check reports fields that contradict each other
 */
function withArgs<A extends object>(
  fields: Fields<A>,
  create: (context: PluginContext, args: A) => AnyPlugin,
  check?: (args: A, path: Path, report: Report) => void,
): PluginFactory {
  const schema = mapping({ ...fields, apiVersion, kind: optional(text(/Args$/, 'the kind of the arguments'), '') });
  return (args, path, report) => {
    const { value, problems } = checkDocument(schema, args ?? {});
    for (const problem of problems) report([...path, ...problem.path], problem.message);
    if (problems.length === 0) check?.(value as A, path, report);
    return (context) => create(context, value as A);
  };
}

const plain = (create: (context: PluginContext) => AnyPlugin): PluginFactory => withArgs({}, create);

const percentage = integer(0, 100);
const weightedResources: Schema<readonly WeightedResource[]> = optional(
  list(mapping({ name: text(/./, 'a resource name'), weight: optional(integer(1, 100), 1) }), {
    min: 1,
    max: 64,
  }),
  defaultResources,
);
const names = optional(list(text(/./, 'a name'), { min: 0, max: 256 }));

const shape = converted(
  list(mapping({ utilization: percentage, score: integer(0, 10) }), { min: 1, max: 101 }),
  (points, report) => {
    if (points.some(({ utilization }, i) => utilization <= (points[i - 1]?.utilization ?? -1))) {
      report([], 'must have increasing utilization values');
    }
    return points;
  },
);

const rawStrategy = mapping({
  type: optional(oneOf(['LeastAllocated', 'MostAllocated', 'RequestedToCapacityRatio']), 'LeastAllocated'),
  resources: weightedResources,
  requestedToCapacityRatio: optional(mapping({ shape })),
});

const scoringStrategy = converted(rawStrategy, (strategy, report): ScoringStrategy => {
  const { type, resources, requestedToCapacityRatio } = strategy;
  if (type !== 'RequestedToCapacityRatio') return { type, resources };
  if (!requestedToCapacityRatio) report(['requestedToCapacityRatio'], 'must have a shape for this type');
  return { type, resources, shape: requestedToCapacityRatio?.shape ?? [] };
});

const spreadDefaults = optional(
  list(
    mapping({
      topologyKey: text(/./, 'a label key'),
      maxSkew: integer(1, 1_000_000),
      whenUnsatisfiable: oneOf(['DoNotSchedule', 'ScheduleAnyway']),
    }),
    { min: 0, max: 16 },
  ),
);

export interface TableEntry {
  readonly name: string;
  readonly factory: PluginFactory;
  /** The default weight of the plugin's scores. */
  readonly weight?: number;
}

export const pluginTable: readonly TableEntry[] = [
  { name: 'SchedulingGates', factory: plain(() => schedulingGates) },
  { name: 'PrioritySort', factory: plain(() => prioritySort) },
  { name: 'NodeName', factory: plain(() => nodeName) },
  { name: 'NodeUnschedulable', factory: plain(() => nodeUnschedulable) },
  { name: 'TaintToleration', factory: plain(() => taintToleration), weight: 3 },
  {
    name: 'NodeAffinity',
    factory: withArgs({ addedAffinity }, (_context, args) => nodeAffinity(args)),
    weight: 2,
  },
  { name: 'NodePorts', factory: plain(() => nodePorts) },
  {
    name: 'NodeResourcesFit',
    factory: withArgs(
      {
        scoringStrategy: optional(scoringStrategy),
        ignoredResources: names,
        ignoredResourceGroups: names,
      },
      (_context, args) => nodeResourcesFit(args),
    ),
  },
  { name: 'VolumeRestrictions', factory: plain(volumeRestrictions) },
  { name: 'NodeVolumeLimits', factory: plain(nodeVolumeLimits) },
  {
    name: 'VolumeBinding',
    factory: withArgs(
      { bindTimeoutSeconds: optional(integer(0, 86_400), 600), shape: optional(shape) },
      (context, args) => volumeBinding(context, args),
    ),
  },
  { name: 'VolumeZone', factory: plain(volumeZone) },
  {
    name: 'PodTopologySpread',
    factory: withArgs(
      {
        defaultConstraints: spreadDefaults,
        defaultingType: optional(oneOf(['System', 'List']), 'System'),
      },
      (context, { defaultConstraints, defaultingType }) =>
        podTopologySpread(
          { groupSelector: createGroupSelector(context) },
          defaultingType === 'List' ? { defaultConstraints: defaultConstraints ?? [] } : {},
        ),
      ({ defaultConstraints = [], defaultingType }, path, report) => {
        if (defaultingType === 'List' || defaultConstraints.length === 0) return;
        report([...path, 'defaultingType'], 'must be List, or the defaultConstraints would be ignored');
      },
    ),
    weight: 2,
  },
  {
    name: 'InterPodAffinity',
    factory: withArgs(
      {
        hardPodAffinityWeight: optional(percentage, 1),
        ignorePreferredTermsOfExistingPods: optional(boolean, false),
      },
      (context, args) => interPodAffinity(context, args),
    ),
    weight: 2,
  },
  {
    name: 'DynamicResources',
    factory: withArgs({ bindingTimeout: optional(duration, 600), filterTimeout: optional(duration) }, (context, args) =>
      dynamicResources(context, { bindingTimeoutSeconds: args.bindingTimeout }),
    ),
    weight: 2,
  },
  {
    name: 'DefaultPreemption',
    factory: withArgs(
      {
        minCandidateNodesPercentage: optional(percentage, 10),
        minCandidateNodesAbsolute: optional(integer(0, 1_000_000), 100),
        productionPriority: optional(integer(0, userPriorityMax)),
      },
      (context, args) => defaultPreemption(context, args),
    ),
  },
  {
    name: 'NodeResourcesBalancedAllocation',
    factory: withArgs({ resources: weightedResources }, (_context, args) => nodeResourcesBalancedAllocation(args)),
  },
  { name: 'ImageLocality', factory: plain(() => imageLocality) },
  { name: 'NodeDeclaredFeatures', factory: plain(() => nodeDeclaredFeatures) },
  { name: 'GangScheduling', factory: plain(() => gangScheduling) },
  { name: 'TopologyPlacementGenerator', factory: plain(() => topologyPlacement) },
  { name: 'DefaultBinder', factory: plain(({ client }) => defaultBinder(client)) },
];
