/**
 * The DynamicResources plugin restricts a pod to the nodes that can give it the devices of its ResourceClaims and of its
 * extended resources. The scheduling cycle chooses the devices together with the node (`SchedulingCycles.placeOn`), and
 * this plugin stores that choice before the pod is bound.
 */
import { type Pod, pods, resourceClaims, type resourceV1 as v1 } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError, poll } from '@flotilla/base';
import { allocatesAlike } from '../../devices/claim-ledger.ts';
import type { DevicePlan, Fit, Needs, PlannedClaim } from '../../nodes/device-table.ts';
import { resolveClaims } from '../../devices/pod-claims.ts';
import { normalizeProportional } from '../../framework/normalize.ts';
import type { Plugin, PluginContext, Setback } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { hasBindingConditions, readinessOf } from './binding-conditions.ts';
import { ClaimWriter } from './claim-writer.ts';
import { WorkBudget, signatureOf } from './work-budget.ts';

export interface DynamicResourcesArgs {
  /** Seconds to wait for the binding conditions of a pod's devices. Default: 600. */
  readonly bindingTimeoutSeconds?: number | undefined;
}

const cannotAllocate = ['cannot allocate all claims'];
const notAvailable = ['resourceclaim not available on the node'];
const timedOut: Rejection = {
  reasons: ['timed out trying to allocate devices'],
  resolvable: false,
  remedy: 'its devices can be combined in too many ways, so narrow the selectors or split the claims',
};
/** The maximum length of a prioritized list. Its first entry scores this much, and each later one 1 less. */
const subrequestsMax = 8;
const pollMs = 100;

function rejectionFor(fit: Fit): Rejection | undefined {
  switch (fit.outcome) {
    case 'allocated':
      return undefined;
    case 'impossible':
      return { reasons: cannotAllocate, resolvable: false, remedy: fit.why, closeness: fit.closeness };
    case 'elsewhere':
      return {
        reasons: notAvailable,
        resolvable: false,
        remedy: `the devices of claim ${fit.claim} are elsewhere`,
        closeness: -Infinity,
      };
    case 'error':
      return { reasons: [fit.message], resolvable: false, isError: true };
    case 'exhausted':
      return timedOut;
  }
}

export function dynamicResources(
  context: PluginContext,
  { bindingTimeoutSeconds = 600 }: DynamicResourcesArgs = {},
): Plugin<Needs, Needs> {
  const { clock } = context;
  const budget = new WorkBudget();
  const writer = new ClaimWriter(context);
  const readiness = (claim: v1.ResourceClaim) => readinessOf(claim, clock.wallMs(), bindingTimeoutSeconds);
  const hasFailedClaim = ({ allocated }: Needs): boolean =>
    allocated.some(({ claim }) => typeof readiness(claim) === 'object');

  return {
    name: 'DynamicResources',
    events: {
      nodeAdded: () => true,
      nodeLabelsChanged: () => true,
      nodeAllocatableChanged: () => true,
      devicesChanged: () => true,
      // A pod that was only assumed or nominated gives its devices back at once. A bound one does so through its claims.
      podRemoved: (_pod, event) => !event.pod.spec.nodeName,
    },
    preEnqueue(pod) {
      const claims = pod.spec.resourceClaims && resolveClaims(pod, (key) => context.cache(resourceClaims).get(key));
      return typeof claims === 'string' ? { reasons: [claims], resolvable: false } : undefined;
    },
    signature(pod, nodes) {
      const needs = nodes.devices.needsOf(pod);
      if (needs === undefined) return '';
      if (typeof needs === 'string' || needs.earlier || hasFailedClaim(needs)) return undefined;
      budget.beginAttempt(needs, nodes);
      return `${nodes.devices.inventory.classesVersion} ${signatureOf(needs)}`;
    },
    preFilter(pod, nodes) {
      const needs = nodes.devices.needsOf(pod);
      if (needs === undefined) return { outcome: 'skip' };
      if (typeof needs === 'string') return { outcome: 'reject', rejection: { reasons: [needs], resolvable: false } };
      if (hasFailedClaim(needs)) return { outcome: 'reject', rejection: { reasons: notAvailable, resolvable: false } };
      budget.beginAttempt(needs, nodes);
      return { outcome: 'filter', state: needs };
    },
    filter: (_pod, nodes, row, needs) => rejectionFor(budget.fit(needs, nodes, row)),
    preScore(pod, nodes) {
      const needs = nodes.devices.needsOf(pod);
      const hasLists =
        typeof needs === 'object' &&
        needs.unallocated.some(({ devices }) => devices.requests?.some((one) => one.firstAvailable));
      return hasLists ? { outcome: 'score', state: needs } : { outcome: 'skip' };
    },
    score(_pod, nodes, row, needs) {
      const fit = budget.fit(needs, nodes, row);
      const chosen = new Set(fit.outcome === 'allocated' ? fit.choices.map(({ alternative }) => alternative) : []);
      return [...chosen].reduce((sum, { rank }) => sum + (rank === undefined ? 0 : subrequestsMax - rank), 0);
    },
    normalizeScore: normalizeProportional,
    reserve: ({ devices }) =>
      devices?.isComplete === false ? { reasons: cannotAllocate, resolvable: false } : undefined,
    async preBind({ pod, devices }, signal) {
      if (!devices) return;
      const store = async (planned: PlannedClaim): Promise<void> => {
        const written = await writer.reserve(planned, pod, devices.ledger, signal);
        if (written && hasBindingConditions(planned.allocation))
          await attached({ pod, written, readiness }, context, signal);
      };
      const results = await Promise.allSettled(devices.claims.map(store));
      for (const result of results) if (result.status === 'rejected') throw result.reason;
      await storeExtendedStatus(pod, devices, context, signal);
    },
    async release(setback, signal) {
      const owners = {
        consumers: new Set(setback.pods.map(({ metadata }) => metadata.uid)),
        ledger: setback.nodes.devices.ledger,
      };
      await Promise.all(claimsToRelease(setback).map((claim) => writer.deallocate(claim, owners, signal)));
    },
  };
}

/**
 * Returns the claims that stand in the pods' way: those whose devices keep a pod from the nodes where it would fit, and
 * those that a waiting gang has reserved.
 */
function claimsToRelease({ pods: pending, nodes: { devices }, diagnosis, isGang }: Setback) {
  const isMisplaced =
    diagnosis?.rejectedBy.has('DynamicResources') &&
    diagnosis.rejections.some((one) => one?.rejection.reasons === notAvailable);
  if (!isMisplaced && !isGang) return [];
  const uids = new Set(pending.map(({ metadata }) => metadata.uid));
  const claims = new Map<string, boolean>();
  for (const needs of pending.map((pod) => devices.needsOf(pod))) {
    if (typeof needs !== 'object') continue;
    if (needs.earlier) claims.set(keyOf(needs.earlier), true);
    for (const { key, claim, allocation } of needs.allocated) {
      const { allocation: stored, reservedFor = [] } = claim.status ?? {};
      const ties = allocation.nodeSelector !== undefined || hasBindingConditions(allocation);
      const isInTheWay = (isMisplaced && ties) || (isGang && (!stored || reservedFor.length > 0));
      if (isInTheWay && reservedFor.every(({ uid }) => uids.has(uid))) claims.set(key, claims.get(key) ?? false);
    }
  }
  return [...claims].map(([key, isTemporary]) => ({ key, isTemporary }));
}

/** Waits until the driver reports a claim's devices as attached. */
async function attached(
  {
    pod,
    written,
    readiness,
  }: {
    readonly pod: Pod;
    readonly written: v1.ResourceClaim;
    readonly readiness: (claim: v1.ResourceClaim) => ReturnType<typeof readinessOf>;
  },
  { cache, clock }: PluginContext,
  signal: AbortSignal,
): Promise<void> {
  const isReady = (): boolean => {
    const cached = cache(resourceClaims).get(keyOf(written));
    const claim =
      cached && Number(cached.metadata.resourceVersion) > Number(written.metadata.resourceVersion) ? cached : written;
    const isSame = allocatesAlike(claim.status?.allocation ?? {}, written.status?.allocation ?? {});
    const state = isSame ? readiness(claim) : { failure: `claim ${keyOf(claim)} got deallocated in the meantime` };
    if (state === 'ready') return true;
    if (state !== 'waiting') throw new OperatingError('DEVICE_BINDING_FAILED', state.failure);
    if (cache(pods).get(keyOf(pod))?.metadata.uid !== pod.metadata.uid)
      throw new OperatingError('POD_GONE', `pod ${keyOf(pod)} was deleted`);
    return false;
  };
  await poll(isReady, { clock, signal, interval: pollMs });
}

/** Tells the kubelet which requests of the generated claim belong to which container. */
async function storeExtendedStatus(
  pod: Pod,
  { extended }: DevicePlan,
  { client }: PluginContext,
  signal: AbortSignal,
): Promise<void> {
  if (!extended && !pod.status?.extendedResourceClaimStatus) return;
  const { namespace, name, uid } = pod.metadata;
  const body = { metadata: { uid }, status: { extendedResourceClaimStatus: extended ?? null } };
  await client
    .resource(pods)
    .patch({ namespace, name }, { type: 'application/merge-patch+json', body }, { subresource: 'status', signal });
}
