/** Swarm's API over StackServices, for the `docker` command. */
export { namespace as swarmNamespace } from './engine-api.ts';
export { type EngineOptions, engineListener } from './engine.ts';
