/**
 * The public API of the `capacity` add-on, which provides right-sizing of pods (VerticalPodAutoscaler) and reclamation
 * of unused resources for batch pods.
 */
export { readUsage } from './controller/caches.ts';
export { type CapacityControllerOptions, startCapacityController } from './controller/controller.ts';
export { batchAmountsIn, withdrawOffers } from './controller/reclaim.ts';
export { controllerRules, electionName } from './controller/rights.ts';
export { batchBinding, batchPolicy } from './reclamation/admission.ts';
export { type BatchPod, type NodeState, planNode } from './reclamation/plan.ts';
export {
  type PerResource,
  type ResourceName,
  amountIn,
  perResource,
  resourceNames,
  sumResources,
} from './resources.ts';
export { sizingBinding, sizingPolicy } from './right-sizing/admission.ts';
export {
  type VerticalPodAutoscaler,
  findRecommendation,
  autoscalerTargetKey,
  podTargetKeys,
  verticalPodAutoscalers,
} from './right-sizing/autoscaler.ts';
export { autoscalerDefinition } from './right-sizing/definition.ts';
export { type UsageHistory, estimateResourceNeeds, withSample } from './right-sizing/estimator.ts';
