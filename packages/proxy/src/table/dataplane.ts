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
  /** Called when the route is served at another port. */
  moved(route: Route, port: number): void;
}
