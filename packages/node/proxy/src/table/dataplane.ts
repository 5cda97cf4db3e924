/** Defines the interface of a dataplane, which is the component that makes traffic follow a table of routes. */
import type { Route, RouteTable } from './route.ts';

export interface Denial {
  /** The `reason` of the Event, as one CamelCase word. */
  readonly reason: string;
  readonly message: string;
}

export interface Dataplane {
  /**
   * Applies a route table, and resolves when it is in effect. If several tables arrive while one is being applied, only
   * the last of them is applied.
   */
  apply(table: RouteTable): Promise<void>;
  /** Lists the served routes. `listening` is false while another proxy on the machine holds the port. */
  routes(): readonly { readonly route: string; readonly listening: boolean }[];
  close(): Promise<void>;
}

/** Callbacks through which a dataplane reports the state of its routes. The proxy turns these reports into Events. */
export interface RouteNotices {
  denied(route: Route, denial: Denial): void;
  /**
   * Called when a socket has started listening for the route. `port` is the route's port or, if this user may not bind
   * that privileged port, the port that is used instead.
   */
  bound(route: Route, port: number): void;
  /**
   * Called when the route's port is already bound by another socket, which may belong to another proxy of the cluster.
   */
  taken(route: Route): void;
}

/**
 * Combines two dataplanes: `sockets` serves the routes on localhost, and `kernel` serves all others. DNAT is unsuitable
 * for localhost: it would not forward from there to a pod, it would take the port from a local program, and it would
 * serve a neighboring host that sends packets for 127.0.0.1 to this machine.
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
