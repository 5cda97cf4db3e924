/** The add-on `compose`: Compose projects and Swarm services on a cluster. */
export { enableCompose } from './controller/installation.ts';
export { type Manifests, manifestsOf } from './plan/manifests.ts';
export { problemsOf } from './plan/problems.ts';
export { objectNameOf, serviceLabel } from './stack-service/names.ts';
export { stackServices } from './stack-service/stack-service.ts';
export type * from './stack-service/stack-service.ts';
