/**
 * This module serves the Docker Swarm API on top of StackServices, so that the `docker` command can manage a cluster.
 */
export { namespace as swarmNamespace } from './engine-api.ts';
export { engineListener } from './engine.ts';
