/**
 * Keeps Services from the ports of this machine's programs. The kernel's NAT would silently win over sshd, and a socket of ours would keep
 * sshd from restarting.
 *
 * A program always wins. If it starts after the Service, the Service gives the port up at the next check. If it stops, the port stays
 * reserved for a while, so that a restart loses nothing. Loopback addresses are not checked here, because only sockets serve them, and
 * the proxies of one machine stand by for each other there.
 */
import { networkInterfaces } from 'node:os';
import { type Clock, type Logger, type Timer, ipFamilyOf, errorMessageOf, shortIpv6 } from '@flotilla/base';
import { type BoundPorts, readBoundPorts } from './machine-sockets.ts';
import type { Denial } from './table/dataplane.ts';
import { type Protocol, type Route, routeKey } from './table/route.ts';

/** An address and port at which a Service wants to be served. */
export type PortClaim = Pick<Route, 'protocol' | 'host' | 'port' | 'owner' | 'isAtFurtherAddress'>;

export interface PortClashes {
  /** Takes all present claims, and returns the keys (`routeKey`) of those that must not be served. */
  findClashes(claims: readonly PortClaim[]): ReadonlySet<string>;
  close(): void;
}

export interface PortClashOptions {
  /** Ports of the machine's addresses that no Service gets even while nothing listens there, such as `6443/TCP`. */
  readonly reservedPorts: readonly string[];
  /** Addresses that count as the machine's even while their link is down. */
  readonly nodeAddresses: readonly string[];
  /** True if a served port has a socket of ours. No program can then start to use it, and it is not checked again. */
  readonly servesBySockets: boolean;
  readonly onDenied: (claim: PortClaim, denial: Denial) => void;
  /** Called when `findClashes` would give another result. */
  readonly onChange: () => void;
  /** Default: reads /proc/net. */
  readonly readPorts?: (protocol: Protocol) => BoundPorts;
  readonly clock: Clock;
  readonly logger: Logger;
}

const checkEveryMs = 2_000;
/** A port stays reserved for this long after its program was last seen. */
const restartGraceMs = 30_000;
/** Events expire, so a lasting clash is reported again. */
const remindEveryMs = 600_000;

type PortState =
  /** `isSuspected`: the last check saw a UDP socket, which may have been a short-lived client's. */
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

/** Returns a function that names the user of a port, if it has one. The machine's state is read once, and only if it is needed. */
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
    // A floating address may have left since the table was computed, and can return before the next check.
    const isLocal = (): boolean => isAtFurtherAddress || isOwn(host);
    if (reservedPorts.includes(`${port}/${protocol}`) && isLocal()) return 'Flotilla itself';
    if (!bound.has(protocol)) bound.set(protocol, readPorts(protocol));
    const addresses = bound.get(protocol)?.get(port) ?? [];
    // A socket at `::` usually receives IPv4 too, and /proc does not say whether it does.
    const hasWildcard = addresses.includes('::') || (ipFamilyOf(host) === 'IPv4' && addresses.includes('0.0.0.0'));
    return addresses.includes(host) || (hasWildcard && isLocal()) ? 'a program of this node' : undefined;
  };
}
