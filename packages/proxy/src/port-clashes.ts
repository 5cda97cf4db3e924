/**
 * A load balancer at the node's own address must not take a port from a program of the machine: the kernel's NAT would silently win
 * over sshd. A port is tried once, when a Service first asks for it, and again from time to time while it is taken.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { type Clock, codeOf } from '@flotilla/base';
import type { RouteNotices } from './table/dataplane.ts';
import type { Route, RouteTable } from './table/route.ts';

export interface PortClashes {
  /** Tries the table's new ports. @returns false if there were none */
  learn(table: RouteTable): Promise<boolean>;
  /** The table without the routes whose ports are taken. */
  without(table: RouteTable): RouteTable;
}

interface PortClashOptions {
  readonly notices: RouteNotices;
  /** Called when a port should be tried again. */
  readonly changed: () => void;
  readonly clock: Clock;
}

const retryMs = 10_000;

export function createPortClashes({ notices, changed, clock }: PortClashOptions): PortClashes {
  const ports = new Map<string, 'free' | 'taken' | Promise<void>>();
  const attempt = async (key: string, route: Route): Promise<void> => {
    const state = (await isTaken(route)) ? 'taken' : 'free';
    ports.set(key, state);
    if (state === 'free') return;
    notices.denied(route, { reason: 'PortInUse', message: 'a program of this node uses the port; choose another one' });
    const forget = (): void => {
      ports.delete(key);
      changed();
    };
    clock.after(retryMs, forget, { unref: true });
  };
  return {
    async learn(table) {
      for (const [key, state] of ports) if (state === 'free' && !table.has(key)) ports.delete(key);
      for (const [key, route] of table)
        if (route.isOnNode === true && !ports.has(key)) ports.set(key, attempt(key, route));
      const attempts = [...ports.values()].filter((state) => state instanceof Promise);
      await Promise.all(attempts);
      return attempts.length > 0;
    },
    without: (table) =>
      new Map([...table].filter(([key, { isOnNode }]) => isOnNode !== true || ports.get(key) === 'free')),
  };
}

async function isTaken({ protocol, host, port }: Route): Promise<boolean> {
  if (protocol === 'SCTP') return false;
  const listener = protocol === 'TCP' ? createServer().listen(port, host) : createSocket('udp4').bind(port, host);
  try {
    await once(listener, 'listening');
    return false;
  } catch (error) {
    return codeOf(error) === 'EADDRINUSE';
  } finally {
    listener.close();
  }
}
