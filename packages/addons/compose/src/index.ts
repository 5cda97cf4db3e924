/** The public API of the `compose` add-on, which runs Docker Compose projects and Swarm services on a cluster. */
export { enableCompose } from './controller/installation.ts';
export { type Manifests, buildManifests } from './plan/manifests.ts';
export { findSpecProblems } from './plan/problems.ts';
export { toObjectName } from './stack-service/names.ts';
export { stackServices } from './stack-service/stack-service.ts';
export type * from './stack-service/stack-service.ts';
