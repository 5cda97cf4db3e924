/** The add-on `compose`: Compose projects and Swarm services on a cluster. */
export { stackServiceDefinition } from './stack-service/definition.ts';
export { objectNameOf, serviceLabel } from './stack-service/names.ts';
export { stackServices } from './stack-service/stack-service.ts';
export type * from './stack-service/stack-service.ts';
