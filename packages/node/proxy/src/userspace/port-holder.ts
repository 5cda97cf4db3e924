/**
 * Holds one address and port of the machine. Exactly one proxy of a machine can have it: the others stand by, and take over as soon as
 * the holder's process is gone.
 */
import { errorCodeOf, errorMessageOf, type Clock, type Timer } from '@flotilla/base';
import type { Denial } from '../table/dataplane.ts';
import { type PortGuard, guardPort, watchGuard } from './port-guard.ts';

export interface PortHolderOptions {
  readonly clock: Clock;
  /** The protocol, address and port, as one string. */
  readonly portName: string;
  /** Starts listening; rejects with Node's own errors. */
  bind(): Promise<void>;
  /** Called when the port is unavailable for a reason that waiting will not fix. */
  denied(denial: Denial): void;
  /** Called once, when the port is first found in use. */
  taken?(): void;
}

export interface PortHolder {
  /** Resolves when the port is bound. */
  readonly bound: Promise<void>;
  /** Stops retrying. Resolves once no attempt is in flight; the caller then closes whatever it bound. */
  close(): Promise<void>;
}

/** The retry interval for a port whose holder has no guard. */
const standbyMs = 100;
/**
 * The retry interval for a port whose holder has a guard. It is needed because another user may have taken the guard's
 * name.
 */
const guardedRetryMs = 10_000;
/** A port that is denied may be allowed later: soon if the route for its address is on the way, else by an operator. */
const deniedRetryMs = { first: 250, max: 10_000 } as const;

export function holdPort({ clock, portName, bind, denied, taken }: PortHolderOptions): PortHolder {
  /** Our own guard while we hold the port; otherwise our watch on the holder's guard. */
  let guard: PortGuard | undefined;
  let timer: Timer | undefined;
  let closed = false;
  let wasTaken = false;
  let deniedDelayMs: number = deniedRetryMs.first;
  let settle: () => void = () => undefined;
  const bound = new Promise<void>((resolve) => {
    settle = resolve;
  });
  let attempting = Promise.resolve();
  const attempt = (): void => {
    timer?.cancel();
    guard?.close();
    attempting = bind().then(
      () => {
        if (!closed) guard = guardPort(portName);
        settle();
      },
      (error: unknown) => {
        if (closed) return;
        if (errorCodeOf(error) === 'EADDRINUSE') return standBy();
        denied(denialOf(error));
        attemptAfter(deniedDelayMs);
        deniedDelayMs = Math.min(4 * deniedDelayMs, deniedRetryMs.max);
      },
    );
  };
  const attemptAfter = (delayMs: number): void => {
    timer?.cancel();
    timer = clock.after(delayMs, attempt);
  };
  const standBy = (): void => {
    if (!wasTaken) taken?.();
    wasTaken = true;
    attemptAfter(standbyMs);
    guard = watchGuard(portName, { guarded: () => attemptAfter(guardedRetryMs), gone: attempt });
  };
  attempt();
  return {
    bound,
    close() {
      closed = true;
      timer?.cancel();
      guard?.close();
      return attempting;
    },
  };
}

function denialOf(error: unknown): Denial {
  switch (errorCodeOf(error)) {
    case 'EACCES':
      return {
        reason: 'PortNotPermitted',
        message:
          'the proxy may not listen on a port below 1024 as this user; use a higher port, or allow it with ' +
          '"sysctl net.ipv4.ip_unprivileged_port_start=0"',
      };
    case 'EADDRNOTAVAIL':
      return {
        reason: 'AddressNotAvailable',
        message:
          'this is not a local address; without root, Services need a CIDR in 127.0.0.0/8, ' +
          'and macOS needs "sudo ifconfig lo0 alias ADDRESS" for each',
      };
    default:
      return { reason: 'ListenFailed', message: errorMessageOf(error) };
  }
}
