/**
 * The part of the node table that knows devices. It works out what a pod needs, whether a node can give it, and which
 * devices the pod takes there. All profiles share it, so two profiles never choose the same device.
 */
import {
  type Node,
  type Pod,
  deepEqual,
  isControlledBy,
  isTerminating,
  quantityUnits,
  type resourceV1 as v1,
} from '@flotilla/api';
import { computePodRequests } from './pod-requests.ts';
import { allocationResult } from '../devices/allocation-result.ts';
import { type Allocation, type Demand, allocate, alternativesOf } from '../devices/allocator.ts';
import type { Work } from '../devices/candidates.ts';
import { ClaimLedger } from '../devices/claim-ledger.ts';
import {
  type ExtendedRequests,
  type RequestMappings,
  extendedClaim,
  extendedClaimName,
  extendedRequests,
} from '../devices/extended-resources.ts';
import { type Affected, Inventory } from '../devices/inventory.ts';
import { type PodClaim, claimKeysOf, resolveClaims } from '../devices/pod-claims.ts';
import { type Pool, poolKeyOf, reaches } from '../devices/pool.ts';

export interface AllocatedClaim extends PodClaim {
  readonly allocation: v1.AllocationResult;
}

/** A pod's demands on the devices of its node. */
export interface Needs {
  readonly pod: Pod;
  readonly allocated: readonly AllocatedClaim[];
  readonly unallocated: readonly (PodClaim & Demand)[];
  /** The pod's extended resources that a DeviceClass backs, each with the name of that class. */
  readonly backed: readonly (readonly [resource: string, deviceClass: string])[];
  /** The claim that an earlier attempt created for the extended resources. It is also in one of the lists above. */
  readonly earlier: v1.ResourceClaim | undefined;
  readonly classes: ReadonlyMap<string, v1.DeviceClass>;
}

export interface PlannedClaim extends AllocatedClaim {
  /** True if the allocation was stored before the pod was placed. */
  readonly isStored: boolean;
}

/** The claims that a pod uses on its node, with their devices. A claim without a UID must still be created. */
export interface DevicePlan {
  /** False if the node can't give the pod its devices. The plan then has no claims. */
  readonly isComplete: boolean;
  readonly claims: readonly PlannedClaim[];
  readonly extended: { readonly resourceClaimName: string; readonly requestMappings: RequestMappings } | undefined;
  /** The ledger in which the devices are held. */
  readonly ledger: ClaimLedger;
}

export type Fit = Allocation | { readonly outcome: 'elsewhere'; readonly claim: string };

/** The allocator's maximum work for one pod on one node. */
export const nodeWorkMax = 100_000;
/** Kubernetes' limit on the consumers of one claim. */
const consumersMax = 256;
const extendedName = 'for extended resources';

export class DeviceTable {
  readonly inventory: Inventory;
  readonly ledger: ClaimLedger;

  /** @param onChange called with the nodes on which the allocator's result may have changed */
  constructor(onChange: (affected: Affected | Pool) => void) {
    this.inventory = new Inventory(onChange);
    this.ledger = new ClaimLedger((result) => {
      const device = this.inventory.pool(poolKeyOf(result.driver, result.pool))?.devices.get(result.device);
      if (!device) return;
      const { pool, reach, counters } = device;
      if (reach.nodeName && counters.size === 0) onChange([reach.nodeName]);
      else onChange(pool.networked.length === 0 ? pool.local.keys() : pool);
    });
  }

  /** Returns the pod's needs, undefined if it has none, or a message if no node can meet them. */
  needsOf(pod: Pod): Needs | string | undefined {
    const { inventory, ledger } = this;
    const backed = this.#backedResources(pod);
    if (!pod.spec.resourceClaims && backed.length === 0) return undefined;
    const named = resolveClaims(pod, (key) => ledger.claim(key));
    if (typeof named === 'string') return named;
    const earlier = backed.length === 0 ? undefined : this.earlierExtendedClaim(pod);
    if (earlier && isTerminating(earlier.claim))
      return `resourceclaim "${earlier.claim.metadata.name}" is being deleted`;
    const allocated: AllocatedClaim[] = [];
    const unallocated: (PodClaim & Demand)[] = [];
    for (const one of earlier ? [...named, earlier] : named) {
      const allocation = ledger.allocationOf(one.key);
      if (allocation && this.#isFull(one, pod)) return 'resourceclaim in use';
      if (allocation) allocated.push({ ...one, allocation });
      else unallocated.push({ ...one, devices: one.claim.spec.devices });
    }
    const classes = new Map<string, v1.DeviceClass>();
    const wanted = unallocated.flatMap(({ devices }) => devices.requests ?? []).flatMap(alternativesOf);
    for (const [name, className] of [
      ...backed,
      ...wanted.map(({ name, request }) => [name, request.deviceClassName] as const),
    ]) {
      const deviceClass = inventory.deviceClass(className);
      if (!deviceClass) return `request ${name}: device class ${className} does not exist`;
      classes.set(className, deviceClass);
    }
    return { pod, allocated, unallocated, backed, earlier: earlier?.claim, classes };
  }

  /** Returns the claim that an earlier attempt to bind the pod created for its extended resources. */
  earlierExtendedClaim(pod: Pod): PodClaim | undefined {
    const key = `${pod.metadata.namespace}/${extendedClaimName(pod)}`;
    const claim = this.ledger.claim(key);
    return claim && isControlledBy(claim, pod) ? { name: extendedName, key, claim } : undefined;
  }

  /** Checks whether a node can meet the needs, and chooses devices for the unallocated claims. */
  fit(needs: Needs, node: Node, work: Work): Fit {
    return this.#fit(needs, node, { work, extended: extendedOn(needs, node), only: undefined });
  }

  /**
   * Chooses the devices that a pod takes on a node. Returns undefined if it needs none.
   * @param preferred the ids of the devices to take if they suffice
   */
  plan(pod: Pod, node: Node, preferred?: ReadonlySet<string>): DevicePlan | undefined {
    const needs = this.needsOf(pod);
    if (needs === undefined) return undefined;
    const failed = { isComplete: false, claims: [], extended: undefined, ledger: this.ledger };
    if (typeof needs === 'string') return failed;
    const extended = extendedOn(needs, node);
    const among = (only: ReadonlySet<string> | undefined): Fit =>
      this.#fit(needs, node, { work: { left: 2 * nodeWorkMax }, extended, only });
    const first = among(preferred);
    const fit = preferred && first.outcome !== 'allocated' ? among(undefined) : first;
    if (fit.outcome !== 'allocated') return failed;
    const made = extended && !needs.earlier ? extendedClaim(pod, extended) : undefined;
    const fresh = [
      ...needs.unallocated,
      ...(made ? [{ name: extendedName, key: `${pod.metadata.namespace}/${made.metadata.name}`, claim: made }] : []),
    ];
    const claims = [
      ...needs.allocated.map((one) => ({ ...one, isStored: one.allocation === one.claim.status?.allocation })),
      ...fresh.map(({ name, key, claim }) => {
        const choices = fit.choices.filter(({ demand }) => demand.name === name);
        return {
          name,
          key,
          claim,
          allocation: allocationResult(claim.spec.devices, choices, node.metadata.name),
          isStored: false,
        };
      }),
    ];
    return {
      isComplete: true,
      claims,
      extended: extended && { resourceClaimName: extendedClaimName(pod), requestMappings: extended.mappings },
      ledger: this.ledger,
    };
  }

  /** Accounts for a pod that enters (`sign` is 1) or leaves (`sign` is -1) the node table. */
  count(pod: Pod, plan: DevicePlan | undefined, sign: 1 | -1): void {
    if (plan) for (const { key, allocation } of plan.claims) this.ledger.hold(key, allocation, sign);
    if (!pod.spec.nodeName) return;
    const keys = claimKeysOf(pod);
    if (keys.length > 0) this.ledger.countConsumer(pod.metadata.uid ?? '', keys, sign);
  }

  #fit(
    { allocated, unallocated, earlier, classes }: Needs,
    node: Node,
    {
      work,
      extended,
      only,
    }: {
      readonly work: Work;
      readonly extended: ExtendedRequests | undefined;
      readonly only: ReadonlySet<string> | undefined;
    },
  ): Fit {
    const elsewhere = allocated.find(({ allocation }) => !reaches(allocation, node));
    if (elsewhere) return { outcome: 'elsewhere', claim: elsewhere.name };
    // A claim's spec is immutable, so an earlier claim serves only the nodes that lack the same resources.
    if (earlier && !deepEqual(earlier.spec.devices.requests, extended?.requests))
      return { outcome: 'elsewhere', claim: extendedName };
    const demands = extended && !earlier ? [...unallocated, { name: extendedName, devices: extended }] : unallocated;
    const whole = this.inventory.offerOn(node);
    const offer = only ? { ...whole, parts: whole.parts.map((part) => part.filter(({ id }) => only.has(id))) } : whole;
    return allocate({ demands, classes, offer, usage: this.ledger.usage, work });
  }

  #backedResources(pod: Pod): Needs['backed'] {
    if (!this.inventory.hasClasses) return [];
    const backed: [string, string][] = [];
    for (const [resource, amount] of computePodRequests(pod).requests) {
      const deviceClass = amount > 0 ? this.inventory.classBacking(resource) : undefined;
      if (deviceClass) backed.push([resource, deviceClass.metadata.name]);
    }
    return backed.sort(([a], [b]) => (a < b ? -1 : 1));
  }

  #isFull({ claim }: PodClaim, pod: Pod): boolean {
    const { reservedFor = [] } = claim.status ?? {};
    return reservedFor.length >= consumersMax && !reservedFor.some(({ uid }) => uid === pod.metadata.uid);
  }
}

/** Returns the requests for the backed resources that the node does not offer through a device plugin. */
function extendedOn({ pod, backed }: Needs, { status }: Node): ExtendedRequests | undefined {
  if (backed.length === 0) return undefined;
  const lacking = backed.filter(([resource]) => quantityUnits(status?.allocatable?.[resource] ?? '0') === 0);
  return lacking.length === 0 ? undefined : extendedRequests(pod, lacking);
}
