/**
 * This package is the ingress controller. It routes HTTP requests from outside the cluster to Services, by host and
 * path.
 */
export type { Accept } from './proxy/listeners.ts';
export { ingressControllerName as controllerName } from '@flotilla/api';
export { type Backend, type Destination, type RouteTable, routeTable } from './routes/table.ts';
export { type IngressOptions, startIngress } from './start.ts';
