/**
 * Decides when a server has the cluster's virtual address. It is pure: time, the Lease and what ARP has heard go in, actions come out.
 *
 * The Lease says who may take the address, and ARP keeps two machines from having it at once:
 *
 * - A server takes the address only while it has the Lease, and only after nobody has answered three claims for it.
 * - A server that can't renew the Lease keeps the address, because the store may merely lack a quorum. It gives the address up as soon
 *   as another machine claims it or answers for it.
 * - The address has a lifetime in the kernel. A server that has let it lapse begins again without it.
 */

export const holderTimings = {
  /** The kernel removes an address up to 1.25 s late, and the last renewal of the Lease may be a second older than the last refresh. */
  lifetimeMs: 4_000,
  refreshEveryMs: 1_000,
  /** The time between claims, and between the probes of a holder without the Lease. */
  probeEveryMs: 250,
  /** Announcements are repeated for neighbors that missed the first ones, or have heard a former holder since. */
  announceEveryMs: 2_000,
} as const;

const silentClaimsNeeded = 3;
const firstAnnouncements = 3;

export type HolderState =
  | { readonly type: 'idle' }
  | { readonly type: 'claiming'; readonly silentClaims: number; readonly claimedMs: number }
  | {
      readonly type: 'holding';
      readonly refreshedMs: number;
      readonly announcedMs: number;
      readonly announcements: number;
    };

/** `own`: renewed less than its duration ago. `foreign`: last seen with another holder. `unknown`: it can't be read or renewed. */
export type LeaseView = 'own' | 'foreign' | 'unknown';

export interface HolderInput {
  /** A monotonic time. */
  readonly nowMs: number;
  readonly lease: LeaseView;
  /** Since the last step, another machine has sent ARP with the address as its own. */
  readonly heardAnswer: boolean;
  /** Since the last step, another server has claimed the address. */
  readonly heardClaim: boolean;
}

/**
 * `hold` adds the address or renews its lifetime, and `drop` removes it. `probe` asks who has it. `claim` is a probe that also tells a
 * holder without the Lease to give way. `announce` updates the neighbors' ARP caches.
 */
export type HolderAction = 'hold' | 'drop' | 'probe' | 'claim' | 'announce';

export interface HolderStep {
  readonly state: HolderState;
  readonly actions: readonly HolderAction[];
  /** The time until the next step, unless an input changes before. */
  readonly waitMs: number;
}

const { lifetimeMs, refreshEveryMs, probeEveryMs, announceEveryMs } = holderTimings;
const idle = { state: { type: 'idle' }, waitMs: refreshEveryMs } as const;

export function stepHolder(state: HolderState, input: HolderInput): HolderStep {
  if (state.type === 'holding') return stepHolding(state, input);
  const { nowMs, lease, heardAnswer } = input;
  if (lease !== 'own') return { ...idle, actions: [] };
  const sinceClaimMs = state.type === 'idle' ? Infinity : nowMs - state.claimedMs;
  // Claims from before a pause say nothing about the present.
  const silentClaims = state.type === 'idle' || heardAnswer || sinceClaimMs > lifetimeMs ? 0 : state.silentClaims;
  if (state.type === 'claiming' && sinceClaimMs < probeEveryMs)
    return { state: { ...state, silentClaims }, actions: [], waitMs: probeEveryMs - sinceClaimMs };
  if (silentClaims < silentClaimsNeeded) {
    const claiming = { type: 'claiming', silentClaims: silentClaims + 1, claimedMs: nowMs } as const;
    return { state: claiming, actions: ['claim'], waitMs: probeEveryMs };
  }
  const holding = { type: 'holding', refreshedMs: nowMs, announcedMs: nowMs, announcements: 1 } as const;
  return { state: holding, actions: ['hold', 'announce'], waitMs: probeEveryMs };
}

function stepHolding(state: Extract<HolderState, { type: 'holding' }>, input: HolderInput): HolderStep {
  const { nowMs, lease, heardAnswer, heardClaim } = input;
  const hasLapsed = nowMs - state.refreshedMs >= lifetimeMs;
  const givesWay = lease === 'foreign' || (lease === 'unknown' && (heardAnswer || heardClaim));
  if (hasLapsed || givesWay) return { ...idle, actions: ['drop'], waitMs: 0 };
  const isRefreshDue = nowMs - state.refreshedMs >= refreshEveryMs;
  const refreshed = isRefreshDue ? { ...state, refreshedMs: nowMs } : state;
  const refresh = isRefreshDue ? (['hold'] as const) : [];
  // Another server may have the address beyond a partition. Announcements would draw the neighbors' traffic away from it.
  if (lease === 'unknown') return { state: refreshed, actions: [...refresh, 'probe'], waitMs: probeEveryMs };
  const isNew = state.announcements < firstAnnouncements;
  const waitMs = isNew ? probeEveryMs : refreshed.refreshedMs + refreshEveryMs - nowMs;
  if (nowMs - state.announcedMs < (isNew ? probeEveryMs : announceEveryMs))
    return { state: refreshed, actions: refresh, waitMs };
  const announced = { ...refreshed, announcedMs: nowMs, announcements: state.announcements + 1 };
  return { state: announced, actions: [...refresh, 'claim', 'announce'], waitMs };
}
