/**
 * Prevents Services from taking ports that other programs on this machine use. For example, a DNAT rule would silently
 * take over the traffic of sshd, and a proxy socket would keep sshd from restarting.
 *
 * A program always wins over a Service. If the program starts later, the Service releases the port at the next check.
 * If the program stops, the port stays reserved for a while, so that the program can restart. Loopback addresses are
 * not checked, because they are served only by sockets, and there the proxies on one machine act as standbys for each
 * other.
 */
import { networkInterfaces } from 'node:os';
import { type Clock, type Logger, type Timer, ipFamilyOf, errorMessageOf, shortIpv6 } from '@flotilla/base';
import { type BoundPorts, readBoundPorts } from './machine-sockets.ts';
import type { Denial } from './table/dataplane.ts';
import { type Protocol, type Route, routeKey } from './table/route.ts';

/** A Service's claim to be served on an address and port. */
export type PortClaim = Pick<Route, 'protocol' | 'host' | 'port' | 'owner' | 'isAtFurtherAddress'>;

export interface PortClashes {
  /**
   * Replaces the list of ports that routes want to use. Returns the keys of the routes that must not be served because
   * their port is already in use.
   */
  findClashes(claims: readonly PortClaim[]): ReadonlySet<string>;
  close(): void;
}

export interface PortClashOptions {
  /**
   * Ports on the machine's addresses that are never used for a Service, even while nothing listens on them, such as
   * `6443/TCP`.
   */
  readonly reservedPorts: readonly string[];
  /** The node's addresses. They count as local addresses even while their interface is down. */
  readonly nodeAddresses: readonly string[];
  /**
   * True if the proxy binds a socket for each served port. No other program can then bind such a port, so served ports
   * are not checked again.
   */
  readonly servesBySockets: boolean;
  readonly onDenied: (claim: PortClaim, denial: Denial) => void;
  /**
   * Called when a periodic check finds that a claimed port has become busy or free, so that the caller runs
   * `findClashes` again.
   */
  readonly onChange: () => void;
  /** Returns the ports that are bound on this machine. Default: reads /proc/net. */
  readonly readPorts?: (protocol: Protocol) => BoundPorts;
  readonly clock: Clock;
  readonly logger: Logger;
}

const checkEveryMs = 2_000;
/** How long a port stays reserved after another program was last seen using it, so that the program can restart. */
const restartGraceMs = 30_000;
/** Interval at which a persistent port conflict is reported again, because Events expire. */
const remindEveryMs = 600_000;

type PortState =
  /**
   * The port is served. `isSuspected` means that the last check found a UDP socket on the port, which may have belonged
   * to a short-lived client.
   */
  | { readonly type: 'served'; readonly isSuspected: boolean }
  | { readonly type: 'denied'; readonly lastSeenMs: number; readonly toldMs: number };

export function createPortClashes(options: PortClashOptions): PortClashes {
  const { servesBySockets, onDenied, onChange, clock, logger } = options;
  let ports = new Map<string, { readonly claim: PortClaim; state: PortState }>();
  let timer: Timer | undefined;

  const nextState = (claim: PortClaim, state: PortState | undefined, user: string | undefined): PortState => {
    const nowMs = clock.monotonicMs();
    if (user === undefined) {
      const isReserved = state?.type === 'denied' && nowMs - state.lastSeenMs < restartGraceMs;
      return isReserved ? state : { type: 'served', isSuspected: false };
    }
    if (state?.type === 'served' && claim.protocol === 'UDP' && !state.isSuspected)
      return { ...state, isSuspected: true };
    if (state?.type === 'denied' && nowMs - state.toldMs < remindEveryMs) return { ...state, lastSeenMs: nowMs };
    onDenied(claim, { reason: 'PortInUse', message: `${user} uses the port; choose another one` });
    return { type: 'denied', lastSeenMs: nowMs, toldMs: nowMs };
  };
  const checkAll = (): void => {
    const findUser = takeReading(options);
    try {
      for (const entry of ports.values()) {
        const { claim, state } = entry;
        if (servesBySockets && state.type === 'served') continue;
        entry.state = nextState(claim, state, findUser(claim));
        if (entry.state.type !== state.type) onChange();
      }
    } catch (error) {
      logger.warn("failed to read the machine's ports", { reason: errorMessageOf(error) });
    }
    timer = ports.size > 0 ? clock.after(checkEveryMs, checkAll, { unref: true }) : undefined;
  };

  return {
    findClashes(claims) {
      const findUser = takeReading(options);
      const next: typeof ports = new Map();
      for (const claim of claims.filter(({ host }) => !host.startsWith('127.') && host !== '::1')) {
        const known = ports.get(routeKey(claim));
        const hasNewOwner = known?.claim.owner.metadata.uid !== claim.owner.metadata.uid;
        const state =
          known?.state.type === 'denied' && hasNewOwner ? { ...known.state, toldMs: -Infinity } : known?.state;
        next.set(routeKey(claim), { claim, state: state ?? nextState(claim, undefined, findUser(claim)) });
      }
      ports = next;
      if (ports.size > 0) timer ??= clock.after(checkEveryMs, checkAll, { unref: true });
      return new Set([...ports].filter(([, { state }]) => state.type === 'denied').map(([key]) => key));
    },
    close: () => timer?.cancel(),
  };
}

/**
 * Returns a function that describes who is using a port that the proxy wants to serve, or returns undefined if the port
 * is free. The machine's sockets and addresses are read lazily and at most once.
 */
function takeReading({ reservedPorts, nodeAddresses, readPorts = readBoundPorts }: PortClashOptions) {
  const bound = new Map<Protocol, BoundPorts>();
  let ownAddresses: ReadonlySet<string> | undefined;
  const isOwn = (host: string): boolean => {
    ownAddresses ??= new Set(
      [
        ...nodeAddresses,
        ...Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address)),
      ].map(shortIpv6),
    );
    return ownAddresses.has(host);
  };
  return ({ protocol, host, port, isAtFurtherAddress = false }: PortClaim): string | undefined => {
    // An additional (non-node) address always counts as local: a floating IP may have moved away since the route table
    // was computed, and can move back before the next check.
    const isLocal = (): boolean => isAtFurtherAddress || isOwn(host);
    if (reservedPorts.includes(`${port}/${protocol}`) && isLocal()) return 'Flotilla itself';
    if (!bound.has(protocol)) bound.set(protocol, readPorts(protocol));
    const addresses = bound.get(protocol)?.get(port) ?? [];
    // A socket bound to `::` counts for IPv4 too, because it usually receives IPv4 traffic and /proc does not show
    // whether it is IPv6-only.
    const hasWildcard = addresses.includes('::') || (ipFamilyOf(host) === 'IPv4' && addresses.includes('0.0.0.0'));
    return addresses.includes(host) || (hasWildcard && isLocal()) ? 'a program of this node' : undefined;
  };
}
