/**
 * The entry point `@flotilla/local-cluster/nodes`. It exports the implementations of `flotilla node add`, `stop`,
 * `start` and `remove`.
 */
export { type LocalNodeContext, addLocalNode, startLocalNode, stopLocalNode } from './local-nodes.ts';
export { removeLocalNode } from './remove-node.ts';
