/**
 * The public API of the scheduler package: the plugin framework, Kubernetes' standard plugins, and the scheduler
 * component.
 */
export { composeProfile, planProfile } from './config/compose-profile.ts';
export {
  type SchedulerConfiguration,
  defaultConfiguration,
  defaultProfileConfiguration,
  readConfiguration,
} from './config/configuration.ts';
export { type NodeExplanation, explainPod } from './explain/explain-pod.ts';
export { explainGroup } from './explain/explain-group.ts';
export { explainWaits } from './explain/explain-waits.ts';
export { forecastPlacement } from './explain/forecast.ts';
export { amountText, nearestMiss } from './framework/nearest-miss.ts';
export { profileFor, loadProfiles } from './explain/profiles.ts';
export {
  type ClusterSnapshot,
  createReadOnlyContext,
  collectNominations,
  readSnapshot,
  buildSnapshot,
  buildNodeTable,
} from './explain/snapshot.ts';
export type {
  ClusterEvent,
  ClusterEventType,
  EventsOfInterest,
  NodeEvent,
  QueueingHint,
} from './framework/cluster-event.ts';
export { Nominations } from './framework/nominations.ts';
export {
  type AnyPlugin,
  type Namespaces,
  type PermitAnswer,
  type PermitResult,
  type Placement,
  type Plugin,
  type PluginContext,
  type PostFilterResult,
  type PreFilterResult,
  type PreScoreResult,
  type QueuedPod,
  type UnschedulablePod,
} from './framework/plugin.ts';
export { type Profile, createProfile } from './framework/profile.ts';
export type { Diagnosis, PluginRejection, Rejection, Shortfall } from './framework/rejection.ts';
export { SchedulingCycles } from './framework/scheduling-cycle.ts';
export { leanPod } from './nodes/lean-pod.ts';
export { NodeTable, type Place } from './nodes/node-table.ts';
export type { PodRequests, Requests } from './nodes/pod-requests.ts';
export type { ResourceColumn } from './nodes/resource-columns.ts';
export { createSchedulingQueue } from './queue/scheduling-queue.ts';
export { type Compaction, type Packer, compact, createSchedulerPacker } from './simulation/compaction.ts';
export type { Failure } from './simulation/failures.ts';
export { type Change, type ComingPod, type Analysis, type Simulation, simulate } from './simulation/simulate.ts';
export type { Outcome } from './simulation/simulated-scheduler.ts';
export type { NodeUsage } from './simulation/usage.ts';
export { startScheduler } from './start.ts';
