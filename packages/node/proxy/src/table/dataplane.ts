/** A dataplane: it applies a table of routes to the network. */
import type { Route, RouteTable } from './route.ts';

export interface Denial {
  /** One CamelCase word for an event. */
  readonly reason: string;
  readonly message: string;
}

export interface Dataplane {
  /** Resolves when the table is in force. If several tables arrive while one is being applied, only the last of them is applied. */
  apply(table: RouteTable): Promise<void>;
  /** The served routes; `listening` is false while another proxy of the machine has the port. */
  routes(): readonly { readonly route: string; readonly listening: boolean }[];
  close(): Promise<void>;
}

/** Reports problems of routes, for events that users see. */
export interface RouteNotices {
  denied(route: Route, denial: Denial): void;
  /** Called when a socket listens for the route: at its port, or at the substitute. */
  bound(route: Route, port: number): void;
  /** Called when another socket has the route's port. It may be that of another proxy of the cluster. */
  taken(route: Route): void;
}

/**
 * Gives the routes at localhost to a dataplane with sockets. The kernel's NAT would not forward from there to a pod, would take the port
 * from a program of the machine, and would serve a neighbor that sends its packets for 127.0.0.1 to this machine.
 */
export function withLocalhostIn(sockets: Dataplane, kernel: Dataplane): Dataplane {
  return {
    async apply(table) {
      const [local, others] = [new Map<string, Route>(), new Map<string, Route>()];
      for (const [key, route] of table)
        (route.host === '127.0.0.1' || route.host === '::1' ? local : others).set(key, route);
      await Promise.all([sockets.apply(local), kernel.apply(others)]);
    },
    routes: () => [...kernel.routes(), ...sockets.routes()],
    close: async () => void (await Promise.all([sockets.close(), kernel.close()])),
  };
}
