/**
 * Binds one address and port of the machine, and retries until it succeeds. Only one proxy on a machine can bind the
 * port. The other proxies wait as standbys, and one of them takes over as soon as the holder's process exits.
 */
import { errorCodeOf, errorMessageOf, type Clock, type Timer } from '@flotilla/base';
import type { Denial } from '../table/dataplane.ts';
import { type PortGuard, guardPort, watchGuard } from './port-guard.ts';

interface PortHolderOptions {
  readonly clock: Clock;
  /** A string that identifies the protocol, address and port, such as `tcp/127.0.0.1:80`. */
  readonly portName: string;
  /** Starts listening on the port. Rejects with Node's socket errors, such as `EADDRINUSE`. */
  bind(): Promise<void>;
  /** Called when binding fails for a reason other than the port being in use, such as a missing permission. */
  denied(denial: Denial): void;
  /** Called the first time that binding fails because the port is in use. */
  taken?(): void;
}

interface PortHolder {
  /** Resolves when the port is bound. */
  readonly bound: Promise<void>;
  /** Stops retrying. Resolves once no attempt is in flight; the caller then closes whatever it bound. */
  close(): Promise<void>;
}

/**
 * Interval between attempts to bind a busy port, if the process that holds the port has no guard socket (a Unix socket
 * that closes when the port is released).
 */
const standbyMs = 100;
/**
 * Interval between attempts to bind a busy port whose holder has a guard socket: a Unix socket that closes when the
 * port is released. Polling is still needed because another user may have opened a socket with the guard's name.
 */
const guardedRetryMs = 10_000;
/**
 * The first and the maximum delay before retrying a bind that failed for a reason other than a busy port. The cause may
 * disappear quickly if the IP route for the address is just being added, or later when an operator fixes it.
 */
const deniedRetryMs = { first: 250, max: 10_000 } as const;

export function holdPort({ clock, portName, bind, denied, taken }: PortHolderOptions): PortHolder {
  /**
   * The proxy that holds the port also listens on a Unix socket, whose closing tells standby proxies that the port is
   * free. This is that socket or, in a standby proxy, the connection to it.
   */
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
