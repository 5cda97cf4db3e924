/** `@flotilla/local-cluster/nodes`: `flotilla node add`, `stop`, `start` and `remove`. */
export { type LocalNodeContext, addLocalNode, startLocalNode, stopLocalNode } from './local-nodes.ts';
export { removeLocalNode } from './remove-node.ts';
