/**
 * Contains the pure state machine that decides when a server holds the cluster's virtual address. Its inputs are the
 * time, the state of the Lease, and received ARP packets. Its outputs are actions.
 *
 * The Lease decides which server may take the address, and ARP prevents two machines from holding it at the same time:
 *
 * - A server takes the address only while it holds the Lease, and only after three of its ARP claims have gone
 *   unanswered.
 * - A server that cannot renew the Lease keeps the address, because the store may merely have lost its quorum. It drops
 *   the address as soon as another machine claims it or answers for it.
 * - A degraded server can lose the Lease at any moment without noticing, so it gives way to other machines too.
 * - The address has a limited lifetime in the kernel. A server that fails to refresh it in time starts over without the
 *   address.
 */

export const holderTimings = {
  /**
   * The lifetime of the address in the kernel. It must be well below the Lease's duration: the kernel removes an
   * expired address up to 1.25 s late, and the Lease may have been renewed a second before the address was last
   * refreshed.
   */
  lifetimeMs: 4_000,
  refreshEveryMs: 1_000,
  /**
   * The interval between the ARP packets with which a server claims the virtual address. It is also the interval
   * between ARP probes while a server holds the address but may have lost the Lease.
   */
  probeEveryMs: 250,
  /**
   * The interval between repeated ARP announcements. They are repeated for neighbors that missed the first ones, or
   * have since received ARP packets from a former holder.
   */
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

/**
 * This server's view of the Lease:
 * - `own`: this server holds it, and its last renewal has not expired.
 * - `revocable`: like `own`, but this server has marked itself as degraded, so a healthy server may have taken the Lease
 *   since.
 * - `foreign`: another server held it at the last read.
 * - `unknown`: the Lease cannot be read or renewed.
 */
export type LeaseView = 'own' | 'revocable' | 'foreign' | 'unknown';

export const holdsLease = (view: LeaseView): boolean => view === 'own' || view === 'revocable';

export interface HolderInput {
  /** The current time on the monotonic clock, in milliseconds. */
  readonly nowMs: number;
  readonly lease: LeaseView;
  /**
   * True if, since the last step, another machine has sent an ARP packet with the virtual address as its sender
   * address.
   */
  readonly heardAnswer: boolean;
  /** True if, since the last step, another server has sent an ARP claim for the virtual address. */
  readonly heardClaim: boolean;
}

/**
 * An action on the virtual address. `hold` adds the address to the interface or renews its lifetime, and `drop` removes
 * it. `probe` sends an ARP probe to find out who has the address. `claim` is a probe that also makes a holder without
 * the Lease drop the address. `announce` updates the neighbors' ARP caches.
 */
export type HolderAction = 'hold' | 'drop' | 'probe' | 'claim' | 'announce';

export interface HolderStep {
  readonly state: HolderState;
  readonly actions: readonly HolderAction[];
  /** The delay until the next step, unless an input changes sooner. */
  readonly waitMs: number;
}

const { lifetimeMs, refreshEveryMs, probeEveryMs, announceEveryMs } = holderTimings;
const idle = { state: { type: 'idle' }, waitMs: refreshEveryMs } as const;

export function stepHolder(state: HolderState, input: HolderInput): HolderStep {
  if (state.type === 'holding') return stepHolding(state, input);
  const { nowMs, lease, heardAnswer, heardClaim } = input;
  if (!holdsLease(lease)) return { ...idle, actions: [] };
  const sinceClaimMs = state.type === 'idle' ? Infinity : nowMs - state.claimedMs;
  const isContested = heardAnswer || (lease === 'revocable' && heardClaim);
  // The count of unanswered ARP claims restarts after a long pause, because old claims do not show that the address is
  // still free.
  const silentClaims = state.type === 'idle' || isContested || sinceClaimMs > lifetimeMs ? 0 : state.silentClaims;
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
  const givesWay = lease === 'foreign' || (lease !== 'own' && (heardAnswer || heardClaim));
  if (hasLapsed || givesWay) return { ...idle, actions: ['drop'], waitMs: 0 };
  const isRefreshDue = nowMs - state.refreshedMs >= refreshEveryMs;
  const refreshed = isRefreshDue ? { ...state, refreshedMs: nowMs } : state;
  const refresh = isRefreshDue ? (['hold'] as const) : [];
  // Without the Lease, the server only sends ARP probes and does not announce the virtual address. Another server may
  // hold the address on the other side of a partition, and announcements would draw traffic away from it.
  if (lease === 'unknown') return { state: refreshed, actions: [...refresh, 'probe'], waitMs: probeEveryMs };
  const isNew = state.announcements < firstAnnouncements;
  const isRevocable = lease === 'revocable';
  const waitMs = isNew || isRevocable ? probeEveryMs : refreshed.refreshedMs + refreshEveryMs - nowMs;
  if (nowMs - state.announcedMs < (isNew ? probeEveryMs : announceEveryMs))
    return { state: refreshed, actions: isRevocable ? [...refresh, 'probe'] : refresh, waitMs };
  const announced = { ...refreshed, announcedMs: nowMs, announcements: state.announcements + 1 };
  return { state: announced, actions: [...refresh, 'claim', 'announce'], waitMs };
}
